# Three nodes as a StatefulSet, each with its own machine and volumes.
#
# See docs/deploy/containers.md for the steps, and deploy/helm/lockstep for the equivalent Helm chart.
# Create the certificates on your own machine, and keep the CA's private key there:
#   lockstep cert ca --out ca
#   lockstep cert node lockstep-0 --host lockstep-0.lockstep-nodes --ca ca --out certs
#   lockstep cert server lockstep-0-api --host lockstep --host lockstep-0.lockstep-nodes --host 127.0.0.1 --ca ca --out certs
#   lockstep cert node lockstep-1 --host lockstep-1.lockstep-nodes --ca ca --out certs
#   lockstep cert server lockstep-1-api --host lockstep --host lockstep-1.lockstep-nodes --host 127.0.0.1 --ca ca --out certs
#   lockstep cert node lockstep-2 --host lockstep-2.lockstep-nodes --ca ca --out certs
#   lockstep cert server lockstep-2-api --host lockstep --host lockstep-2.lockstep-nodes --host 127.0.0.1 --ca ca --out certs
#   kubectl create secret generic lockstep-certs --from-file=ca/ca.pem --from-file=certs
#   kubectl apply -f kubernetes.yaml
#
# Initialize the cluster from inside a pod, where no init token is needed. Then unseal it, so that the pods become
# ready. A pod is sealed again after each restart.
#   kubectl exec -it lockstep-0 -- /lockstep operator init --shares 5 --threshold 3
#   kubectl exec -it lockstep-0 -- /lockstep operator unseal --cluster
#
# Changing the StatefulSet does not restart the pods. Restart one pod at a time, with the leader last, and only while
# all three are ready:
#   nodes=$(echo https://lockstep-{0,1,2}.lockstep-nodes:8200 | tr ' ' ,)
#   kubectl exec lockstep-0 -- /lockstep health --all --addr "$nodes" && kubectl delete pod lockstep-2
#   kubectl exec -it lockstep-2 -- /lockstep operator unseal
#
# Permission to exec into a pod, read the Secret or change the StatefulSet is equivalent to root access to a node.
# Give these permissions only to operators.
apiVersion: v1
kind: Service
metadata:
  name: lockstep-nodes
  labels: {app: lockstep}
spec:
  # The nodes find each other by these names before they are ready.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: lockstep}
  ports:
    - {name: api, port: 8200}
    - {name: peer, port: 8300}
    - {name: vault, port: 8400}
    - {name: kmip, port: 5696}
---
# For clients: https://lockstep:8200 routes to the nodes that are ready.
apiVersion: v1
kind: Service
metadata:
  name: lockstep
  labels: {app: lockstep}
spec:
  selector: {app: lockstep}
  ports:
    - {name: api, port: 8200}
    # The target port is named, so that a pod started without this port receives no requests on it.
    - {name: vault, port: 8400, targetPort: vault}
    - {name: kmip, port: 5696, targetPort: kmip}
---
# Only one pod can be evicted at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: lockstep
  labels: {app: lockstep}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: lockstep}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: lockstep
  labels: {app: lockstep}
spec:
  serviceName: lockstep-nodes
  replicas: 3
  # Start the pods together, because the cluster forms only when all nodes are running.
  podManagementPolicy: Parallel
  # With Parallel, a rolling update could stop a pod while another is down or sealed, and lose the quorum.
  updateStrategy:
    type: OnDelete
    rollingUpdate: null # removes the default from an existing StatefulSet
  selector:
    matchLabels: {app: lockstep}
  template:
    metadata:
      labels: {app: lockstep}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false # service links would add variables named LOCKSTEP_*
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch # The default gives the group access to the node's files at each start.
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: lockstep}
      containers:
        - name: lockstep
          image: ghcr.io/lockstep-kms/lockstep:1.10.0-dev
          args: [server]
          env:
            - name: LOCKSTEP_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: LOCKSTEP_PEERS
              value: lockstep-0=lockstep-0.lockstep-nodes:8300,lockstep-1=lockstep-1.lockstep-nodes:8300,lockstep-2=lockstep-2.lockstep-nodes:8300
            - {name: LOCKSTEP_API_ADDR, value: "https://$(LOCKSTEP_NAME).lockstep-nodes:8200"}
            - {name: LOCKSTEP_DATA_DIR, value: /var/lib/lockstep/data}
            - {name: LOCKSTEP_AUDIT_FILE, value: /var/log/lockstep/audit.jsonl}
            - {name: LOCKSTEP_PEER_TLS_CA_FILE, value: /certs/ca.pem}
            - {name: LOCKSTEP_PEER_TLS_CERT_FILE, value: /certs/$(LOCKSTEP_NAME).pem}
            - {name: LOCKSTEP_PEER_TLS_KEY_FILE, value: /certs/$(LOCKSTEP_NAME)-key.pem}
            - {name: LOCKSTEP_API_TLS_CERT_FILE, value: /certs/$(LOCKSTEP_NAME)-api.pem}
            - {name: LOCKSTEP_API_TLS_KEY_FILE, value: /certs/$(LOCKSTEP_NAME)-api-key.pem}
            # For commands inside the pod.
            - {name: LOCKSTEP_ADDR, value: "https://127.0.0.1:8200"}
            - {name: LOCKSTEP_CACERT, value: /certs/ca.pem}
            - {name: LOCKSTEP_KMIP_LISTEN, value: ":5696"}
            # For clients of Vault and OpenBao.
            - {name: LOCKSTEP_VAULT_LISTEN, value: ":8400"}
          ports:
            - {name: api, containerPort: 8200}
            - {name: peer, containerPort: 8300}
            - {name: vault, containerPort: 8400}
            - {name: kmip, containerPort: 5696}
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
          resources:
            requests: {cpu: 500m, memory: 256Mi}
            limits: {memory: 1Gi}
          volumeMounts:
            - {name: data, mountPath: /var/lib/lockstep}
            - {name: audit, mountPath: /var/log/lockstep}
            - {name: certs, mountPath: /certs, readOnly: true}
      volumes:
        - name: certs
          secret:
            secretName: lockstep-certs
            defaultMode: 0440
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOncePod] # ReadWriteOnce before Kubernetes 1.32
        resources:
          requests: {storage: 10Gi}
    - metadata: {name: audit}
      spec:
        accessModes: [ReadWriteOncePod] # ReadWriteOnce before Kubernetes 1.32
        resources:
          requests: {storage: 50Gi}
