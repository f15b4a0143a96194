{{- /* SPDX-License-Identifier: Apache-2.0 */ -}}
{{- $classes := list .Values.priorityClassName (.Values.controller | default dict).priorityClassName }}
{{- $clusterCritical := has "system-cluster-critical" $classes }}
# Some clusters, such as GKE, allow critical pods only in namespaces that have a quota for them.
apiVersion: v1
kind: ResourceQuota
metadata:
  name: {{ if .Values.csi }}{{ .Release.Name }}-{{ end }}critical-pods
spec:
  hard:
    pods: 1M
  scopeSelector:
    matchExpressions:
      - scopeName: PriorityClass
        operator: In
        values: [system-node-critical{{ if $clusterCritical }}, system-cluster-critical{{ end }}]
