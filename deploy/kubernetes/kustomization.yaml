# SPDX-License-Identifier: Apache-2.0
# kubectl apply -k deploy/kubernetes: one mount and one cache for each node. See docs/guide/kubernetes-manifests.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: zcache
images:
  - name: zcache
    newName: registry.example.org/zcache
    newTag: latest
configMapGenerator:
  - name: zcache
    files:
      - zcache.conf # the source and the options
      - ready.sh
      - stop.sh
    literals:
      # Pods become ready when this percentage of the data is cached in the cluster. With 0, as soon as it is mounted.
      - ready-percent=0
secretGenerator:
  - name: zcache
    files:
      - cluster.key
      - credentials # omit this if the nodes or the service account have an IAM role
    options:
      disableNameSuffixHash: true # the daemons reload changed secrets, so pods need no restart
resources:
  - namespace.yaml
  - quota.yaml
  - service.yaml
  - keeper.yaml
  - daemonset.yaml
