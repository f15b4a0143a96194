# SPDX-License-Identifier: Apache-2.0
apiVersion: v2
name: zcache
description: A CSI driver that mounts S3, HDFS, Google Cloud Storage, Azure and the Hugging Face Hub through a cache that all nodes share
version: 0.11.0 # equals the file VERSION, which Helm cannot read
kubeVersion: ">=1.26.0-0"
