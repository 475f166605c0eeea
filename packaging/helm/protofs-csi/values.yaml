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
#     serviceAccount: volumes       # also there. Its cloud identity replaces the Secret's keys; the Secret is then optional.
#     reclaimPolicy: Delete         # or Retain
#     mountOptions: [upload_interval=1s]   # pods with hostUsers: false need idmap
#     default: false
storageClasses: {}

# Creates, copies, grows and deletes volumes. Static volumes need no controller.
controller:
  enabled: true
  # The registry and path of the Kubernetes project's CSI sidecars, or of your mirror. A release's chart has it filled in.
  sidecarRepository: ""
  provisionerTag: v6.4.1
  resizerTag: v2.3.1
  # Further Secrets of the driver's namespace that it may read, for StorageClasses that you write yourself.
  secrets: []
  # Its own cloud identity, for classes with a serviceAccount: eks.amazonaws.com/role-arn, for example.
  serviceAccountAnnotations: {}
  priorityClassName: system-cluster-critical
  resources:
    requests: {cpu: 10m, memory: 32Mi}
  nodeSelector: {}
  tolerations: []

node:
  stateDir: /var/lib/protofs-csi # holds the volumes' data: use a fast disk that survives a reboot
  kubeletDir: /var/lib/kubelet # exactly as in the kubelet's --root-dir
  keepReleasedSeconds: 86400 # how long a node caches a volume that has left it
  updateStrategy: RollingUpdate # or OnDelete
  # Also for the volumes' pods. A critical pod starts even on a full node, and stops last at a graceful node shutdown.
  priorityClassName: system-node-critical
  terminationGracePeriodSeconds: 330 # for the releases at a graceful node shutdown
  resources:
    requests: {cpu: 10m, memory: 32Mi}
  nodeSelector: {}
  # A driver that a taint evicts could not release its volumes.
  tolerations:
    - operator: Exists

# The driver runs each mounted volume's daemon in a pod on the application's node.
volumePods:
  # The scheduler does not plan for these pods, so on a full node their requests displace other pods.
  # Exceeding a memory limit ends the mount.
  resources:
    requests: {cpu: 50m, memory: 32Mi}
  # Further service accounts that volumes may name, for StorageClasses and PersistentVolumes that you write yourself.
  serviceAccounts: []

# ReadWriteMany volumes. They are directories of one cluster, which has a member on each of these nodes, and no bucket.
shared:
  nodes: [] # up to seven names, as in `kubectl get nodes`. A majority of them must be up
  secret: "" # in the driver's namespace. Its key `secret` has 32 random characters or more, with which the members prove themselves
  storageClass: protofs-shared
  reclaimPolicy: Delete # or Retain
  stateDir: /var/lib/protofs-shared # holds all data of these volumes on each node: use a fast disk of its own
  mountOptions: [] # of the members
  resources: # of a member. Exceeding a memory limit ends its node's mounts
    requests: {cpu: 100m, memory: 256Mi}

metrics:
  enabled: true # each volume's pod and each member serves /metrics and its health checks on port 9100, without authentication
  # For the Prometheus Operator:
  podMonitor: false
  rules: "" # becomes a PrometheusRule: --set-file metrics.rules=packaging/prometheus/protofs.rules.yml
  labels: {} # by which your Prometheus selects both

# For the containers of the driver and the volumes, such as https_proxy.
env: []
