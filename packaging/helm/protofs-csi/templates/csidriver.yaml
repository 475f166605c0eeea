apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata:
  name: csi.protofs
  labels: {{- include "protofs.labels" . | nindent 4 }}
spec:
  attachRequired: false # the bucket records which node holds a volume
  podInfoOnMount: true
  requiresRepublish: true # delivers changed Secrets
  fsGroupPolicy: File
  volumeLifecycleModes: [Persistent]
