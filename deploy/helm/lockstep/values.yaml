# With these values, a release named lockstep is deploy/kubernetes.yaml. See docs/deploy/containers.md.

# With false, the chart has no objects. A parent chart can name this value as its condition.
enabled: true
# The name of the objects and the nodes, by default the release's. Never change it after the installation: the new
# pods would get new, empty volumes.
fullnameOverride: ""

image:
  repository: ghcr.io/lockstep-kms/lockstep
  # The default is the chart's version.
  tag: ""
imagePullSecrets: []

# Three or five voters, each on a machine of its own. Read the manual before you change this for a running cluster.
nodes: 3

# The Secret with ca.pem and each pod's two certificates and keys. The default is NAME-certs. The chart does not make
# it, so that the CA's key can stay outside Kubernetes.
certificatesSecret: ""
# Certificates from cert-manager, in place of that Secret.
certManager:
  # A private CA that serves only this cluster: {name: lockstep-ca, kind: Issuer}.
  issuerRef: {}
  # More names for the API, such as a load balancer's.
  dnsNames: []

# What unseals a restarted pod. Set at most one.
autoUnseal:
  # A value of the setting auto_unseal, such as aws-kms:alias/unseal.
  provider: ""
  # A Secret with the file unseal.key.
  keySecret: ""

# More settings of the nodes, as strings: {LOCKSTEP_BACKUP_SCHEDULE: 24h}. An empty LOCKSTEP_VAULT_LISTEN or
# LOCKSTEP_KMIP_LISTEN turns that API off. Set those and LOCKSTEP_METRICS_LISTEN here and not in envFrom, because the
# ports follow them.
env: {}
# Sources of secret settings: [{secretRef: {name: lockstep-backup}}].
envFrom: []

resources:
  requests: {cpu: 500m, memory: 256Mi}
  limits: {memory: 1Gi}

# Kubernetes refuses to change these after the installation. An empty className means the default class.
storage:
  # Use ReadWriteOnce if the storage has no CSI driver.
  accessMode: ReadWriteOncePod
  data: {size: 10Gi, className: ""}
  audit: {size: 50Gi, className: ""}

nodeSelector: {}
tolerations: []

# With true, the pods name no user or group, so that OpenShift can choose them.
openshift: false

# The pods use the namespace's default account, unless you create one or name one that exists.
serviceAccount:
  create: false
  name: ""
  annotations: {}

# The Service for clients. Its type is ClusterIP by default, or NodePort or LoadBalancer.
service:
  type: ""
  annotations: {}

# The common ones go on every object except the volume claims. The label app belongs to the chart.
commonLabels: {}
commonAnnotations: {}
podLabels: {}
podAnnotations: {}

# More volumes and their mounts, written as in a pod.
extraVolumes: []
extraVolumeMounts: []

# For the Prometheus Operator. The pods then serve metrics on port 9200, without TLS or a token.
serviceMonitor:
  enabled: false
  # The labels by which your Prometheus selects its ServiceMonitors.
  labels: {}

# Closes the nodes' own port to other pods. The lists are written like 'from' in a NetworkPolicy.
networkPolicy:
  enabled: false
  # Who may reach the APIs. An empty list means everybody.
  clientsFrom: []
  # Who may read the metrics. This is required if they have a port.
  metricsFrom: []
