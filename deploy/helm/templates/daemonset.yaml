{{- /* SPDX-License-Identifier: Apache-2.0 */ -}}
{{- $image := include "zcache.image" . }}
{{- $strategy := .Values.updateStrategy | default (dict "type" "RollingUpdate") }}
{{- if not (has ($strategy.rollingUpdate | default dict | dig "maxSurge" 0 | toString) (list "0" "0%")) }}
{{- fail "remove maxSurge from the value 'updateStrategy': a node can run only one daemon" }}
{{- end }}
{{- $host := include "zcache.hostDir" . }}
{{- $kubelet := .Values.kubeletDir | clean }}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ .Release.Name }}
spec:
  selector:
    matchLabels:
      app: {{ .Release.Name }}
  # Applications on a node block while its pod is replaced: see keeper.yaml.
  updateStrategy:
    {{- toYaml $strategy | nindent 4 }}
  template:
    metadata:
      labels:
        app: {{ .Release.Name }}
        {{- range $name, $value := .Values.podLabels }}
        {{- if eq $name "app" }}
        {{- fail "remove 'app' from the value 'podLabels': the chart selects its pods by that label" }}
        {{- end }}
        {{ quote $name }}: {{ include "zcache.text" $value | quote }}
        {{- end }}
      {{- if .Values.csi }}
      annotations:
        # A changed configuration replaces the pods.
        checksum/config: {{ list (include "zcache.conf" .) .Values.files | toJson | sha256sum | quote }}
        {{- range $name, $value := .Values.podAnnotations | default dict }}
        {{ quote $name }}: {{ include "zcache.text" $value | quote }}
        {{- end }}
      {{- end }}
    spec:
      automountServiceAccountToken: false
      {{- with .Values.serviceAccountName }}
      serviceAccountName: {{ . }}
      {{- end }}
      # The daemon must see the processes of other pods. Otherwise it cannot tell a killed writer from one that closes
      # its file, and an incomplete checkpoint replaces the good one. A read-only mount does not need this.
      hostPID: true
      {{- if .Values.hostNetwork }}
      hostNetwork: true
      {{- end }}
      {{- with .Values.dnsPolicy | default (ternary "ClusterFirstWithHostNet" "" (not (not .Values.hostNetwork))) }}
      dnsPolicy: {{ . }}
      {{- end }}
      {{- include "zcache.placement" . | nindent 6 }}
      # A terminating daemon may have to wait for the store.
      terminationGracePeriodSeconds: 900
      containers:
        - name: zcache
          {{- $image | nindent 10 }}
          {{- if .Values.csi }}
          # The mount contains the volumes of all tenants, so only root on the node may enter its parent directory.
          command: [sh, -ec, 'chmod 700 /zcache; exec zcache "$@"', sh]
          {{- end }}
          args: [mount, --foreground, --config, /etc/zcache/zcache.conf, /zcache/data]
          env:
            {{- if .Values.csi }}
            - name: AWS_CONFIG_FILE
              value: /run/zcache-csi/aws-config
            {{- $metadata := include "zcache.instanceMetadata" . }}
            {{- if ne $metadata "all" }}
            - name: AWS_EC2_METADATA_DISABLED
              value: "true"
            {{- end }}
            {{- if eq $metadata "none" }}
            - name: NO_GCE_CHECK
              value: "true"
            - name: AZURE_TOKEN_CREDENTIALS
              value: EnvironmentCredential,WorkloadIdentityCredential
            {{- end }}
            {{- else }}
            - name: AWS_SHARED_CREDENTIALS_FILE
              value: /etc/zcache/credentials
            {{- end }}
            {{- with .Values.env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          securityContext:
            privileged: true # required for Bidirectional mount propagation
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          # There is no liveness probe: restarting the daemon on a busy node would lose the files being written.
          readinessProbe:
            exec:
              {{- if .Values.csi }}
              command: [zcache, source, list, /zcache/data]
            periodSeconds: 5
              {{- else }}
              command: [sh, /etc/zcache/ready.sh, /zcache/data]
            periodSeconds: 10
              {{- end }}
            timeoutSeconds: 30
          {{- if not .Values.csi }}
          lifecycle:
            preStop:
              exec:
                command: [timeout, "600", sh, /etc/zcache/stop.sh, /zcache/data]
          {{- end }}
          volumeMounts:
            - name: mounts
              mountPath: /zcache
              mountPropagation: Bidirectional
            - name: cache
              mountPath: /var/cache/zcache
            - name: sockets
              mountPath: /run/zcache
            - name: keeper
              mountPath: /run/zcache-keeper
            - name: config
              mountPath: /etc/zcache
              readOnly: true
        {{- if .Values.csi }}
            - name: state
              mountPath: /run/zcache-csi
              readOnly: true
        - name: csi
          {{- $image | nindent 10 }}
          args:
            - csi
            - --driver-name={{ .Values.driverName }}
            - --node-name=$(NODE_NAME)
            - --kubelet-dir={{ $kubelet }}
            - --state-dir=/run/zcache-csi
            {{- with .Values.endpoints }}
            - {{ printf "--endpoints=%s" (join "," .) | quote }}
            {{- end }}
            {{- with .Values.podIdentityEndpoint }}
            - {{ printf "--pod-identity-endpoint=%s" . | quote }}
            {{- end }}
            - /zcache/data
          env:
            - name: NODE_NAME
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
          securityContext:
            privileged: true
          {{- include "zcache.resources" .Values.driverResources | nindent 10 }}
          volumeMounts:
            - name: mounts
              mountPath: /zcache
              mountPropagation: HostToContainer
            - name: sockets
              mountPath: /run/zcache
            - name: state
              mountPath: /run/zcache-csi
            - name: pods
              mountPath: {{ $kubelet }}/pods
              mountPropagation: Bidirectional
            - name: plugin
              mountPath: {{ $kubelet }}/plugins/{{ .Values.driverName }}
            - name: registry
              mountPath: {{ $kubelet }}/plugins_registry
        {{- end }}
        {{- if .Values.metrics.enabled }}
        - name: metrics
          {{- $image | nindent 10 }}
          args: [metrics, --listen, "0.0.0.0:{{ .Values.metrics.port }}"]
          ports:
            - name: metrics
              containerPort: {{ .Values.metrics.port }}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
          {{- include "zcache.resources" .Values.metrics.resources | nindent 10 }}
          volumeMounts:
            - name: mounts
              mountPath: /zcache
              mountPropagation: HostToContainer
            - name: sockets
              mountPath: /run/zcache
        {{- end }}
      volumes:
        {{- include "zcache.hostPath" (list "mounts" (print $host "/mounts")) | nindent 8 }}
        # Put the cache on the fastest local disk.
        {{- include "zcache.hostPath" (list "cache" (.Values.cacheDir | default (print $host "/cache"))) | nindent 8 }}
        {{- if .Values.csi }}
        # The volumes' sources and credentials outlive the pod, but not a reboot.
        {{- include "zcache.hostPath" (list "sockets" (printf "/run/%s/sockets" .Values.driverName)) | nindent 8 }}
        {{- include "zcache.hostPath" (list "state" (printf "/run/%s/state" .Values.driverName)) | nindent 8 }}
        {{- include "zcache.hostPath" (list "pods" (print $kubelet "/pods")) | nindent 8 }}
        {{- include "zcache.hostPath" (list "plugin" (print $kubelet "/plugins/" .Values.driverName)) | nindent 8 }}
        {{- include "zcache.hostPath" (list "registry" (print $kubelet "/plugins_registry")) | nindent 8 }}
        {{- else }}
        {{- include "zcache.hostPath" (list "sockets" (print $host "/sockets")) | nindent 8 }}
        {{- end }}
        {{- include "zcache.hostPath" (list "keeper" (print $host "/keeper")) | nindent 8 }}
        - name: config
          projected:
            defaultMode: 0400
            sources:
              - configMap:
                  name: {{ .Release.Name }}
              - secret:
                  name: {{ .Release.Name }}
