{{- /*
The cluster of the shared volumes. Each member is a DaemonSet of one pod, which gives it a fixed node and a name in DNS.
A drain skips such a pod, so the member serves its node's applications until they have ended.
*/}}
{{- $shared := .Values.shared }}
{{- if $shared.nodes }}
{{- $secret := required "Set shared.secret to the name of a Secret whose key `secret` has 32 random characters or more" $shared.secret }}
{{- $port := include "protofs.metricsPort" . }}
{{- $options := concat (list "allow_other" "private_views") ($shared.mountOptions | default list) }}
{{- if $port }}
{{- $options = concat $options (list (print "http=*:" $port) "http_public") }}
{{- end }}
{{- $peers := list }}
{{- range $shared.nodes }}
{{- $peers = append $peers (print (include "protofs.member" .) ".protofs-shared:7420") }}
{{- end -}}
apiVersion: v1
kind: Service
metadata:
  name: protofs-shared
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "protofs.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # members become ready by finding each other
  selector: {app.kubernetes.io/name: protofs-csi-member}
  ports: [{name: peers, port: 7420}]
{{- range $index, $node := $shared.nodes }}
{{- $member := include "protofs.member" $node }}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: protofs-shared-{{ $member }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "protofs.labels" $ | nindent 4 }}
spec:
  updateStrategy: {type: OnDelete} # the end of a member ends its node's mounts
  selector:
    matchLabels: {app.kubernetes.io/name: protofs-csi-member, csi.protofs/member: {{ quote $member }}}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: protofs-csi-member
        csi.protofs/member: {{ quote $member }}
        sidecar.istio.io/inject: "false"
        {{- include "protofs.labels" $ | nindent 8 }}
      annotations:
        linkerd.io/inject: disabled
        cluster-autoscaler.kubernetes.io/enable-ds-eviction: "false"
    spec:
      hostname: {{ quote $member }}
      subdomain: protofs-shared
      automountServiceAccountToken: false
      {{- include "protofs.pod" $ | nindent 6 }}
      {{- include "protofs.onNodes" (list $node) | nindent 6 }}
      priorityClassName: {{ quote $.Values.node.priorityClassName }}
      tolerations: [{operator: Exists}]
      terminationGracePeriodSeconds: {{ int $.Values.node.terminationGracePeriodSeconds }}
      containers:
        - name: member
          {{- include "protofs.image" $ | nindent 10 }}
          command: [protofs, cluster, start, /var/lib/protofs/store, /run/protofs-shared/mount]
          args:
            - --writers=any
            - --peers={{ join "," $peers }}
            - --address={{ index $peers $index }}
            - --listen=*:7420
            - --secret-file=/etc/protofs/secret
            - -o
            - {{ join "," $options | quote }}
          env: {{ toJson $.Values.env }}
          {{- with $port }}
          ports: [{name: metrics, containerPort: {{ . }}}]
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 5
          {{- end }}
          resources: {{ $shared.resources | default dict | toJson }}
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            privileged: true # required for Bidirectional
            readOnlyRootFilesystem: true
          volumeMounts:
            - {name: store, mountPath: /var/lib/protofs}
            - {name: run, mountPath: /run}
            - {name: mounts, mountPath: /run/protofs-shared, mountPropagation: Bidirectional}
            - {name: tmp, mountPath: /tmp}
            - {name: secret, mountPath: /etc/protofs}
      volumes:
        - {name: store, hostPath: {path: {{ quote $shared.stateDir }}, type: DirectoryOrCreate}}
        - {name: run, emptyDir: {medium: Memory}}
        - {{ include "protofs.sharedMounts" $ }}
        - {name: tmp, emptyDir: {}}
        - {name: secret, secret: {secretName: {{ quote $secret }}, defaultMode: 0400, items: [{key: secret, path: secret}]}}
{{- end }}
{{- end }}
