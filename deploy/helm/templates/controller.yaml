{{- /* SPDX-License-Identifier: Apache-2.0 */ -}}
{{- $controller := .Values.controller | default dict }}
{{- if $controller.enabled }}
{{- $name := print .Release.Name "-controller" }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
spec:
  replicas: {{ dig "replicas" 1 $controller }}
  selector:
    matchLabels:
      app: {{ $name }}
  template:
    metadata:
      labels:
        app: {{ $name }}
    spec:
      serviceAccountName: {{ $name }}
      {{- with $controller.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- include "zcache.copy" (list $controller "nodeSelector" "tolerations" "affinity") | indent 6 }}
      {{- include "zcache.copy" (list .Values "imagePullSecrets") | indent 6 }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65534
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: controller
          {{- include "zcache.image" . | nindent 10 }}
          args: [csi, --controller=/csi/csi.sock, --driver-name={{ .Values.driverName }}]
          {{- include "zcache.controllerContainer" $controller | nindent 10 }}
        - name: provisioner
          image: {{ $controller.provisionerImage | default "registry.k8s.io/sig-storage/csi-provisioner:v5.3.0" }}
          {{- with .Values.imagePullPolicy }}
          imagePullPolicy: {{ . }}
          {{- end }}
          args: [--csi-address=/csi/csi.sock, --extra-create-metadata, --leader-election]
          {{- include "zcache.controllerContainer" $controller | nindent 10 }}
      volumes:
        - name: socket
          emptyDir: {}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
---
# The provisioner needs no Secrets: the kubelet passes them to the node's driver.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ .Values.driverName }}-controller
rules:
  - {apiGroups: [""], resources: [persistentvolumes], verbs: [get, list, watch, create, patch, delete]}
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [get, list, watch, update]}
  - {apiGroups: [""], resources: [events], verbs: [list, watch, create, update, patch]}
  - {apiGroups: [""], resources: [nodes], verbs: [get, list, watch]}
  - {apiGroups: [storage.k8s.io], resources: [storageclasses, csinodes], verbs: [get, list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ .Values.driverName }}-controller
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ .Values.driverName }}-controller}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .Release.Namespace }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
rules:
  - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [get, list, watch, create, update, delete]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .Release.Namespace }}}
{{- end }}

{{- define "zcache.controllerContainer" -}}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{ include "zcache.resources" .resources }}
volumeMounts:
  - name: socket
    mountPath: /csi
{{- end }}
