# docs/guide/kubernetes.md is the guide.

# The image of docker/Dockerfile. The chart of a release has the repository filled in.
image:
  repository: ""
  tag: "" # default: the chart's version
  pullPolicy: IfNotPresent # also for the sidecars
  pullSecrets: [] # names of Secrets

# StorageClasses by name. For example:
#
#   protofs:
#     url: s3://my-bucket/volumes   # or gs:// or az://. Each volume is a prefix below it
#     durability: local             # required. A dead node loses its last writes with local, and none with cloud.
#     secret: protofs               # in the driver's namespace
#     reclaimPolicy: Delete         # or Retain
#     mountOptions: [upload_interval=1s]
#     default: false
storageClasses: {}

# Lets az:// and gs:// volumes whose Secret has no credentials use the workload or managed identity of the driver's pods.
podIdentity:
  enabled: false
  serviceAccountAnnotations: {} # such as azure.workload.identity/client-id or iam.gke.io/gcp-service-account

# Creates, grows and deletes volumes. Static volumes need no controller.
controller:
  enabled: true
  # The registry and path of the Kubernetes project's CSI sidecars, or of your mirror. A release's chart has it filled in.
  sidecarRepository: ""
  provisionerTag: v6.3.0
  resizerTag: v2.2.1
  # Further Secrets of the driver's namespace that it may read, for StorageClasses that you write yourself.
  secrets: []
  priorityClassName: system-cluster-critical
  resources:
    requests: {cpu: 10m, memory: 32Mi}
  nodeSelector: {}
  tolerations: []

node:
  stateDir: /var/lib/protofs-csi # holds the volumes' data: use a fast disk that survives a reboot
  kubeletDir: /var/lib/kubelet # exactly as in the kubelet's --root-dir
  # At a graceful node shutdown, critical pods stop last.
  priorityClassName: system-node-critical
  terminationGracePeriodSeconds: 330
  # This container runs the daemons of all the node's volumes. Exceeding a memory limit would kill them all.
  resources:
    requests: {cpu: 500m, memory: 256Mi}
  nodeSelector: {}
  # A driver that a taint evicts could not release its volumes.
  tolerations:
    - operator: Exists

# For the driver's own containers, such as https_proxy.
env: []
