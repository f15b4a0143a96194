{{- /* SPDX-License-Identifier: Apache-2.0 */ -}}
{{- $monitor := .Values.metrics.podMonitor | default dict }}
{{- if $monitor.enabled }}
{{- if not .Values.metrics.enabled }}
{{- fail "the value 'metrics.podMonitor.enabled' needs 'metrics.enabled'" }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "zcache.strings" $monitor.labels | nindent 4 }}
spec:
  selector:
    matchLabels:
      app: {{ .Release.Name }}
  podMetricsEndpoints:
    - port: metrics
      {{- with $monitor.interval }}
      interval: {{ quote . }}
      {{- end }}
{{- end }}
