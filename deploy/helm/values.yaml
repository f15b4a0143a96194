# SPDX-License-Identifier: Apache-2.0
# The chart's values. docs/guide/kubernetes.md explains the installation, and `man zcache-csi` the volumes.
# A value of the wrong type is an error, and an unknown value causes a warning.

# The image that deploy/container/Containerfile builds, such as registry.example.org/zcache:1. Required.
image: ""
imagePullPolicy: ""
imagePullSecrets: []

# The endpoints that inline volumes may name or be redirected to, such as https://s3.example.org.
endpoints: []

# The directory of the cache on each node. Put it on the fastest local disk. Default: HOSTDIR/cache.
cacheDir: ""

# Options of `zcache mount`; see `man zcache-mount`. A per-source option is the default for all volumes of all tenants.
# Quote file-mode and dir-mode.
options:
  keep-cache: "yes"
  log-level: info
  free-space-ratio: "0.2" # the kubelet removes images when its disk is 85% full, and soon evicts pods
  # kernel-view: auto     # frozen volumes open small files faster; docs/reference/reading.md lists the drawbacks
  # direct-passthrough: "yes" # O_DIRECT reads take less CPU time, but all volumes must align them; see docs/guide/model-serving.md

# Further files for /etc/zcache in the daemon's container, by name, such as core-site.xml or krb5.conf.
files: {}
# Further environment variables of the daemon, as a list of {name, value}.
env: []

# The clouds whose instance metadata service the daemon may query: all, none or except-aws. PersistentVolumes with the
# attribute node-credentials need it for the node's identity, and for workload identity on GKE.
instanceMetadata: except-aws
# The daemon's service account, whose IAM role or workload identity such volumes can use instead of the node's.
serviceAccountName: ""
# Enables volumes with the attribute pod-identity. On EKS, set it to http://169.254.170.23/v1/credentials.
podIdentityEndpoint: ""

metrics:
  enabled: true
  port: 9836
  resources: {} # default: requests of 10m and 32Mi
  # A PodMonitor for the Prometheus Operator, with the labels by which your Prometheus selects it.
  podMonitor:
    enabled: false
    interval: ""
    labels: {}

# The controller gives each claim of a StorageClass its own prefix. Enable it once all nodes run this release.
controller:
  enabled: false
  provisionerImage: "" # default: registry.k8s.io/sig-storage/csi-provisioner:v5.3.0
  replicas: 1
  resources: {} # of each of its two containers; default: requests of 10m and 32Mi
  priorityClassName: ""
  nodeSelector: {}
  tolerations: []
  affinity: {}
# StorageClasses for the controller, as a list of {name, parameters, reclaimPolicy, annotations}.
# Quote the parameters file-mode and dir-mode.
storageClasses: []

# The scheduler counts only the requests, so the pod fits on a small node. The daemon sizes its buffers by the node: about
# 128Mi per processor, up to an eighth of the node's memory or of the limit. A low limit therefore limits throughput.
resources:
  requests:
    cpu: 500m
    memory: 512Mi
  limits:
    memory: 64Gi
# The resources of the CSI driver's container. Default: requests of 10m and 32Mi. Set no low memory limit, because one
# pod's commands can take over 100Mi.
driverResources: {}

# The placement of the daemons and their keepers. Volumes work only on the nodes that run zcache.
nodeSelector:
  kubernetes.io/os: linux
tolerations:
  - operator: Exists
affinity: {}
priorityClassName: system-node-critical
# How the daemons are replaced. A node can run only one, so maxSurge is refused.
updateStrategy:
  type: RollingUpdate
# Puts the daemons on the nodes' network, where the ports 7946, 7947 and that of the metrics must be free.
hostNetwork: false
dnsPolicy: "" # default with hostNetwork: ClusterFirstWithHostNet, because the daemons find each other by a Service
podAnnotations: {}
# Further labels of the daemon's pods. Workload identity on AKS needs azure.workload.identity/use: "true".
podLabels: {}

# The key that authenticates the nodes to each other: 32 bytes in base64. By default, the chart generates a key and
# keeps it across upgrades. Set it if you deploy the output of `helm template`, which would generate a new one each time.
clusterKey: ""

# How long applications may block while a node has no daemon. After this time they lose their volumes.
keeperLimit: 1h

# The name by which volumes refer to the driver. A second installation needs another one.
driverName: zcache.csi
# The audience of the service account tokens for volumes with role-arn.
tokenAudience: sts.amazonaws.com
# The kubelet's root directory.
kubeletDir: /var/lib/kubelet
# The directory on each node for the mount and the keeper's socket. Default: /var/lib/DRIVERNAME.
hostDir: ""

# scripts/render-manifests sets this to false to generate deploy/kubernetes. It is not meant for installations.
csi: true
