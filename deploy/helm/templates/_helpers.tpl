{{- /* SPDX-License-Identifier: Apache-2.0 */ -}}

{{- /* With --reuse-values, Helm omits the defaults that the installed chart lacked. So any value may be missing. */ -}}

{{- define "zcache.image" -}}
image: {{ required "set the value 'image' to the zcache image in your registry" .Values.image }}
{{- with .Values.imagePullPolicy }}
imagePullPolicy: {{ . }}
{{- end }}
{{- end }}

{{- /* The resources of a small container, from a value that may be empty. */ -}}
{{- define "zcache.resources" -}}
resources:
  {{- . | default (dict "requests" (dict "cpu" "10m" "memory" "32Mi")) | toYaml | nindent 2 }}
{{- end }}

{{- /* Copies some values to a pod, from a list of a map and the names of its members. */ -}}
{{- define "zcache.copy" -}}
{{- $values := first . }}
{{- range $name := rest . }}
{{- with get $values $name }}
{{ $name }}:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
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
# Applications would block if this pod could not be scheduled.
priorityClassName: {{ .Values.priorityClassName | default "system-node-critical" }}
{{- include "zcache.copy" (list .Values "nodeSelector" "tolerations" "affinity" "imagePullSecrets") }}
{{- end }}

{{- define "zcache.conf" -}}
[mount]
{{- $fixed := dict "allow-other" "yes" "writable" "yes" "cluster-key" "/etc/zcache/cluster.key" }}
{{- range $name, $value := merge $fixed .Values.options (dict "join" .Release.Name) }}
{{- $text := include "zcache.text" $value }}
{{- /* A mode up to 511 may be YAML's reading of an octal number. The exceptions are the usual read-only modes. */}}
{{- if and (has $name (list "file-mode" "dir-mode")) (kindIs "float64" $value) }}
{{- if and (le $value 511.0) (not (has $text (list "0" "400" "440" "444" "500"))) }}
{{- fail (printf "quote the value 'options.%s': YAML reads %04o as the number %s" $name (int $value) $text) }}
{{- end }}
{{- end }}
{{ $name }} = {{ $text }}
{{- end }}
{{ end }}

{{- /* A scalar as text. Helm would print a large number with an exponent. */ -}}
{{- define "zcache.text" -}}
{{ if kindIs "float64" . }}{{ toJson . }}{{ else }}{{ . }}{{ end }}
{{- end }}

{{- /* A map whose values are all strings. */ -}}
{{- define "zcache.strings" -}}
{{- $strings := dict }}
{{- range $name, $value := . }}
{{- $_ := set $strings $name (kindIs "string" $value | ternary $value (toJson $value)) }}
{{- end }}
{{- toYaml $strings }}
{{- end }}
