{{- /* This is deploy/kubernetes.yaml with values. A test compares the two. */ -}}
{{- if include "lockstep.enabled" . }}
{{- $name := include "lockstep.name" . }}
{{- $labels := include "lockstep.selector" . }}
{{- $vault := include "lockstep.vaultPort" . }}
{{- $kmip := include "lockstep.kmipPort" . }}
{{- $metrics := include "lockstep.metricsPort" . }}
{{- $peers := list }}
{{- range until (int .Values.nodes) }}
{{- $peers = append $peers (printf "%s-%d=%s-%d.%s-nodes:8300" $name . $name . $name) }}
{{- end -}}
apiVersion: v1
kind: Service
metadata: {{ include "lockstep.metadata" (dict "root" . "name" (print $name "-nodes")) }}
spec:
  # The nodes find each other by these names before they are ready.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ $labels }}
  ports:
    - {name: api, port: 8200}
    - {name: peer, port: 8300}
    {{- with $vault }}
    - {name: vault, port: {{ . }}}
    {{- end }}
    {{- with $kmip }}
    - {name: kmip, port: {{ . }}}
    {{- end }}
    {{- with $metrics }}
    - {name: metrics, port: {{ . }}}
    {{- end }}
---
# For clients: https://{{ $name }}:8200 routes to the nodes that are ready.
apiVersion: v1
kind: Service
metadata: {{ include "lockstep.metadata" (dict "root" . "name" $name "annotations" (.Values.service).annotations) }}
spec:
  {{- with (.Values.service).type }}
  type: {{ . }}
  {{- end }}
  selector: {{ $labels }}
  ports:
    - {name: api, port: 8200}
    {{- if $vault }}
    # The target port is named, so that a pod started without this port receives no requests on it.
    - {name: vault, port: 8400, targetPort: vault}
    {{- end }}
    {{- if $kmip }}
    - {name: kmip, port: 5696, targetPort: kmip}
    {{- end }}
---
# Only one pod can be evicted at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{ include "lockstep.metadata" (dict "root" . "name" $name) }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ $labels }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{ include "lockstep.metadata" (dict "root" . "name" $name) }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.nodes }}
  # Start the pods together, because the cluster forms only when all nodes are running.
  podManagementPolicy: Parallel
  # With Parallel, a rolling update could stop a pod while another is down or sealed, and lose the quorum.
  updateStrategy:
    type: OnDelete
    rollingUpdate: null # removes the default from an existing StatefulSet
  selector:
    matchLabels: {{ $labels }}
  template:
    {{- $pod := dict "root" . "labels" .Values.podLabels "annotations" .Values.podAnnotations }}
    metadata: {{ include "lockstep.metadata" $pod }}
    spec:
      {{- with include "lockstep.serviceAccount" . }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      automountServiceAccountToken: false
      enableServiceLinks: false # service links would add variables named LOCKSTEP_*
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        {{- if not .Values.openshift }}
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        {{- end }}
        fsGroupChangePolicy: OnRootMismatch # The default gives the group access to the node's files at each start.
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{ $labels }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{ toJson . }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{ toJson . }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{ toJson . }}
      {{- end }}
      containers:
        - name: lockstep
          image: {{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.Version }}
          args: [server]
          env:
            # Helm 4 rejects a name that appears twice. Values can refer only to the variables before them.
            {{- $env := include "lockstep.env" . | fromJson }}
            - name: LOCKSTEP_NAME
              {{- if hasKey $env "LOCKSTEP_NAME" }}
              value: {{ quote $env.LOCKSTEP_NAME }}
              {{- $_ := unset $env "LOCKSTEP_NAME" }}
              {{- else }}
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
              {{- end }}
            {{- range list
              (list "LOCKSTEP_PEERS" (join "," $peers))
              (list "LOCKSTEP_API_ADDR" (printf "https://$(LOCKSTEP_NAME).%s-nodes:8200" $name))
              (list "LOCKSTEP_DATA_DIR" "/var/lib/lockstep/data")
              (list "LOCKSTEP_AUDIT_FILE" "/var/log/lockstep/audit.jsonl")
              (list "LOCKSTEP_PEER_TLS_CA_FILE" "/certs/ca.pem")
              (list "LOCKSTEP_PEER_TLS_CERT_FILE" "/certs/$(LOCKSTEP_NAME).pem")
              (list "LOCKSTEP_PEER_TLS_KEY_FILE" "/certs/$(LOCKSTEP_NAME)-key.pem")
              (list "LOCKSTEP_API_TLS_CERT_FILE" "/certs/$(LOCKSTEP_NAME)-api.pem")
              (list "LOCKSTEP_API_TLS_KEY_FILE" "/certs/$(LOCKSTEP_NAME)-api-key.pem")
              (list "LOCKSTEP_ADDR" "https://127.0.0.1:8200")
              (list "LOCKSTEP_CACERT" "/certs/ca.pem") }}
            {{- if not (hasKey $env (first .)) }}
            - {name: {{ first . }}, value: {{ last . | quote }}}
            {{- end }}
            {{- end }}
            {{- range $variable, $value := $env }}
            - {name: {{ quote $variable }}, value: {{ quote $value }}}
            {{- end }}
          {{- with .Values.envFrom }}
          envFrom: {{ toJson . }}
          {{- end }}
          ports:
            - {name: api, containerPort: 8200}
            - {name: peer, containerPort: 8300}
            {{- with $vault }}
            - {name: vault, containerPort: {{ . }}}
            {{- end }}
            {{- with $kmip }}
            - {name: kmip, containerPort: {{ . }}}
            {{- end }}
            {{- with $metrics }}
            - {name: metrics, containerPort: {{ . }}}
            {{- end }}
          # A pod is ready when it can serve. A sealed pod stays live, because a restart would not unseal it.
          readinessProbe:
            httpGet: {path: /v1/sys/health, port: api, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 9 # A busy node queues a TLS handshake for up to 8 seconds.
            failureThreshold: 2 # A frozen pod leaves the Service within 20 seconds.
          livenessProbe:
            tcpSocket: {port: peer}
            periodSeconds: 10
            failureThreshold: 6
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          {{- with .Values.resources }}
          resources: {{ toJson . }}
          {{- end }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/lockstep}
            - {name: audit, mountPath: /var/log/lockstep}
            - {name: certs, mountPath: /certs, readOnly: true}
            {{- if (.Values.autoUnseal).keySecret }}
            - {name: unseal, mountPath: /unseal, readOnly: true}
            {{- end }}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - name: certs
          {{- if (.Values.certManager).issuerRef }}
          projected:
            defaultMode: 0440
            sources:
              - secret:
                  name: {{ $name }}-0-peer
                  items: [{key: ca.crt, path: ca.pem}]
              {{- range until (int .Values.nodes) }}
              {{- $node := printf "%s-%d" $name . }}
              - secret:
                  name: {{ $node }}-peer
                  items: [{key: tls.crt, path: {{ $node }}.pem}, {key: tls.key, path: {{ $node }}-key.pem}]
              - secret:
                  name: {{ $node }}-api
                  items: [{key: tls.crt, path: {{ $node }}-api.pem}, {key: tls.key, path: {{ $node }}-api-key.pem}]
              {{- end }}
          {{- else }}
          secret:
            secretName: {{ .Values.certificatesSecret | default (print $name "-certs") | quote }}
            defaultMode: 0440
          {{- end }}
        {{- with (.Values.autoUnseal).keySecret }}
        - name: unseal
          secret:
            secretName: {{ quote . }}
            items: [{key: unseal.key, path: unseal.key}]
            defaultMode: 0440
        {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  volumeClaimTemplates:
    {{- range $volume := list "data" "audit" }}
    {{- $claim := index $.Values.storage $volume }}
    - metadata: {name: {{ $volume }}}
      spec:
        accessModes: [{{ $.Values.storage.accessMode }}]
        {{- with $claim.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ $claim.size }}}
    {{- end }}
{{- end }}
