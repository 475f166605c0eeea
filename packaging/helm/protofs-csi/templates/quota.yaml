# Outside kube-system, GKE admits pods of these classes only if a quota covers them. It is not meant as a limit.
apiVersion: v1
kind: ResourceQuota
metadata:
  name: protofs-csi-critical-pods
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "protofs.labels" . | nindent 4 }}
spec:
  hard: {pods: 1M}
  scopeSelector:
    matchExpressions:
      - {scopeName: PriorityClass, operator: In, values: [system-node-critical, system-cluster-critical]}
