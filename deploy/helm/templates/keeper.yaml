{{- /* SPDX-License-Identifier: Apache-2.0 */ -}}
{{- $host := include "zcache.hostDir" . }}
# The keeper holds the mount while the daemon's pod is replaced. Applications block meanwhile. See `man zcache-keep`.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ .Release.Name }}-keeper
spec:
  selector:
    matchLabels:
      app: {{ .Release.Name }}-keeper
  # The keeper works with any release of the daemon. If its pod stops while no daemon runs, applications lose the mount.
  updateStrategy:
    type: OnDelete
  template:
    metadata:
      labels:
        app: {{ .Release.Name }}-keeper
    spec:
      automountServiceAccountToken: false
      {{- include "zcache.placement" . | nindent 6 }}
      containers:
        - name: keeper
          {{- include "zcache.image" . | nindent 10 }}
          args: [keep{{ with .Values.keeperLimit }}, --limit, {{ include "zcache.text" . | quote }}{{ end }}]
          securityContext:
            privileged: true # needed to unmount on the node
          # No memory limit, because the keeper stores the state of all open files while it holds a mount.
          resources:
            requests:
              cpu: 10m
              memory: 32Mi
          volumeMounts:
            - name: mounts
              mountPath: /zcache # the same path as in the daemon's pod
              mountPropagation: Bidirectional
            - name: keeper
              mountPath: /run/zcache-keeper
      volumes:
        {{- include "zcache.hostPath" (list "mounts" (print $host "/mounts")) | nindent 8 }}
        # This socket gives access to the data. Mount it in no other pod than the daemon's.
        {{- include "zcache.hostPath" (list "keeper" (print $host "/keeper")) | nindent 8 }}
