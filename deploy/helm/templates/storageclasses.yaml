{{- /* SPDX-License-Identifier: Apache-2.0 */ -}}
{{- range .Values.storageClasses }}
{{- if not ($.Values.controller | default dict).enabled }}
{{- fail "the value 'storageClasses' needs 'controller.enabled'" }}
{{- end }}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: {{ quote .name }}
  annotations:
    {{- include "zcache.strings" .annotations | nindent 4 }}
provisioner: {{ $.Values.driverName }}
reclaimPolicy: {{ .reclaimPolicy | default "Delete" }}
parameters:
  {{- include "zcache.strings" .parameters | nindent 2 }}
{{- end }}
