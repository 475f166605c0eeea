apiVersion: v2
name: protofs-csi
description: Volumes on the node's own disk, with a copy in S3, that follow their pod to any node
type: application
version: 0.8.0
appVersion: 0.8.0
kubeVersion: ">=1.34.0-0" # as the release notes of csi-provisioner 6 and csi-resizer 2 ask
keywords: [csi, storage, s3]
