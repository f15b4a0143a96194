{{- /* SPDX-License-Identifier: Apache-2.0 */ -}}

{{- /* A line for each unknown member, from a list of a map, its path, and the known names separated by spaces. */ -}}
{{- define "zcache.unknown" -}}
{{- $path := index . 1 }}
{{- $known := index . 2 | splitList " " }}
{{- range $name, $_ := first . }}
{{- if not (has $name $known) }}
WARNING: the value {{ print $path $name | quote }} is unknown and has no effect; `helm show values` lists the values.
{{- end }}
{{- end }}
{{- end }}

{{- /* The schema cannot refuse unknown values, because earlier charts accepted them, and templates cannot read it. */ -}}
{{- define "zcache.warnings" -}}
{{- $top := list
  "global image imagePullPolicy imagePullSecrets endpoints cacheDir options files env instanceMetadata"
  "serviceAccountName podIdentityEndpoint metrics controller storageClasses resources driverResources nodeSelector"
  "tolerations affinity priorityClassName updateStrategy hostNetwork dnsPolicy podAnnotations podLabels clusterKey"
  "keeperLimit driverName tokenAudience kubeletDir hostDir csi" }}
{{- $controller := "enabled provisionerImage replicas resources priorityClassName nodeSelector tolerations affinity" }}
{{- include "zcache.unknown" (list .Values "" (join " " $top)) }}
{{- include "zcache.unknown" (list .Values.metrics "metrics." "enabled port resources podMonitor") }}
{{- include "zcache.unknown" (list .Values.metrics.podMonitor "metrics.podMonitor." "enabled interval labels") }}
{{- include "zcache.unknown" (list .Values.controller "controller." $controller) }}
{{- range .Values.storageClasses }}
{{- include "zcache.unknown" (list . "storageClasses[]." "name parameters reclaimPolicy annotations") }}
{{- end }}
{{- end }}
