{{- /* SPDX-License-Identifier: Apache-2.0 */ -}}
{{- /* Nodes with different keys cannot join each other, so an upgrade keeps the installed key. */ -}}
{{- $installed := lookup "v1" "Secret" .Release.Namespace .Release.Name | dig "data" "cluster.key" "" | b64dec }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ .Release.Name }}
data:
  cluster.key: {{ coalesce .Values.clusterKey $installed (randBytes 32) | b64enc | quote }}
---
{{- /* `helm template` prints no notes. */}}
{{- range include "zcache.warnings" . | splitList "\n" | compact }}
# {{ . }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
data:
  {{- merge (dict "zcache.conf" (include "zcache.conf" .)) .Values.files | toYaml | nindent 2 }}
