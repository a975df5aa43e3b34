# With the defaults, a release named lockstep matches deploy/kubernetes.yaml. See docs/deploy/containers.md.

# If false, the chart creates no objects. A parent chart can use this value as a dependency condition.
enabled: true
# The base name of the objects and nodes. The default is the release name. Never change it after installation,
# because the renamed pods would get new, empty volumes. In a subchart, set it to lockstep before you install, or the
# objects and nodes are named after the parent release. The chart ignores global values.
fullnameOverride: ""

image:
  repository: ghcr.io/lockstep-kms/lockstep
  # The default is the chart's version.
  tag: ""
imagePullSecrets: []

# The number of voting nodes: 3 or 5, each on a separate machine. Read docs/deploy/containers.md before you change
# this for a running cluster.
nodes: 3

# The Secret that contains ca.pem and each pod's peer and API certificates and keys. The default is NAME-certs.
# Create this Secret yourself, so that the CA's private key can stay outside Kubernetes.
certificatesSecret: ""
# Issue the certificates with cert-manager instead of using certificatesSecret.
certManager:
  # A private CA dedicated to this Lockstep cluster, such as {name: lockstep-ca, kind: Issuer}.
  issuerRef: {}
  # Additional DNS names for the API certificates, such as the name of a load balancer.
  dnsNames: []

# Unseal restarted pods automatically. Set provider or keySecret, but not both.
autoUnseal:
  # The value of the auto_unseal setting, such as aws-kms:alias/unseal.
  provider: ""
  # The name of a Secret that contains the file unseal.key.
  keySecret: ""

# Additional node settings, as environment variables with string values, such as {LOCKSTEP_BACKUP_SCHEDULE: 24h}.
# To turn off the Vault or KMIP API, set LOCKSTEP_VAULT_LISTEN or LOCKSTEP_KMIP_LISTEN to "".
# Do not set these two or LOCKSTEP_METRICS_LISTEN in envFrom, because the chart reads env to choose the ports.
env: {}
# Sources of sensitive environment variables, such as [{secretRef: {name: lockstep-backup}}].
envFrom: []

resources:
  requests: {cpu: 500m, memory: 256Mi}
  limits: {memory: 1Gi}

# Storage settings cannot be changed after installation. An empty className selects the default StorageClass.
storage:
  # Use ReadWriteOnce before Kubernetes 1.32, or if the storage has no CSI driver.
  accessMode: ReadWriteOncePod
  data: {size: 10Gi, className: ""}
  audit: {size: 50Gi, className: ""}

nodeSelector: {}
tolerations: []

# Set to true on OpenShift. The pods then set no user or group ID, so that OpenShift can assign them.
openshift: false

# The pods use the namespace's default service account, unless you create one or specify an existing one.
serviceAccount:
  create: false
  name: ""
  annotations: {}

# The Service for clients. The type can be ClusterIP (the default), NodePort or LoadBalancer.
service:
  type: ""
  annotations: {}

# Common labels and annotations apply to every object except the volume claims. The label "app" is reserved.
commonLabels: {}
commonAnnotations: {}
podLabels: {}
podAnnotations: {}

# Additional volumes and volume mounts, in the same format as in a pod spec.
extraVolumes: []
extraVolumeMounts: []

# Create a ServiceMonitor for the Prometheus Operator. The pods then serve metrics on port 9200, without TLS or
# authentication.
serviceMonitor:
  enabled: false
  # The labels by which your Prometheus selects its ServiceMonitors.
  labels: {}

# Block other pods from the peer port (8300). Both lists use the format of 'from' in a NetworkPolicy.
networkPolicy:
  enabled: false
  # The sources that can connect to the APIs. An empty list allows all sources.
  clientsFrom: []
  # The sources that can read the metrics. Required if the metrics port is enabled.
  metricsFrom: []
