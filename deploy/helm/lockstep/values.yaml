# With these values, a release named lockstep is deploy/kubernetes.yaml. See docs/deploy/containers.md.

image:
  repository: ghcr.io/lockstep-kms/lockstep
  # The default is the chart's version.
  tag: ""
imagePullSecrets: []

# Three or five voters, each on a machine of its own. Read the manual before you change this for a running cluster.
nodes: 3

# The Secret with ca.pem and each pod's two certificates and keys. The default is RELEASE-certs. The chart does not make
# it, because the CA's key must stay outside Kubernetes.
certificatesSecret: ""

# More settings of the nodes, as strings: {LOCKSTEP_BACKUP_SCHEDULE: 24h}.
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
