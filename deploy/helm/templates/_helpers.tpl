{{- /* SPDX-License-Identifier: Apache-2.0 */ -}}

{{- define "zcache.image" -}}
{{ required "set the value 'image' to the zcache image in your registry" .Values.image }}
{{- end }}

{{- define "zcache.hostDir" -}}
{{ .Values.hostDir | default (printf "/var/lib/%s" .Values.driverName) }}
{{- end }}

{{- /* Installations carry false, the default of earlier charts, while their volumes use Google's or Azure's service. */ -}}
{{- define "zcache.instanceMetadata" -}}
{{- $modes := dict "all" "all" "none" "none" "except-aws" "except-aws" "true" "all" "false" "except-aws" -}}
{{- $given := .Values.instanceMetadata | default false | toString -}}
{{ required "set the value 'instanceMetadata' to all, none or except-aws" (get $modes $given) }}
{{- end }}

{{- /* A hostPath volume, from a list of its name and its path. */ -}}
{{- define "zcache.hostPath" -}}
- name: {{ first . }}
  hostPath:
    path: {{ last . }}
    type: DirectoryOrCreate
{{- end }}

{{- /* The settings that put a daemon and a keeper on the same nodes. */ -}}
{{- define "zcache.placement" -}}
priorityClassName: system-node-critical # applications would block if this pod could not be scheduled
{{- range $name := list "nodeSelector" "tolerations" "imagePullSecrets" }}
{{- with index $.Values $name }}
{{ $name }}:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}

{{- define "zcache.conf" -}}
[mount]
{{- $fixed := dict "allow-other" "yes" "writable" "yes" "cluster-key" "/etc/zcache/cluster.key" }}
{{- range $name, $value := merge $fixed .Values.options (dict "join" .Release.Name) }}
{{ $name }} = {{ $value }}
{{- end }}
{{ end }}
