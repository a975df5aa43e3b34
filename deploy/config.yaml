# Configuration of one Lockstep node, for 'lockstep server --config FILE'. Add --check to validate the file.
# Commented-out settings (no space after '#') show their defaults. docs/reference/configuration.md lists all settings.
# Each setting also has an environment variable: for api_tls.cert_file, it is LOCKSTEP_API_TLS_CERT_FILE.

# Create the certificates on a machine that is not a node, and keep the CA's private key there:
#   lockstep cert ca --out ca
#   lockstep cert node kms1 --host kms1.example.com --ca ca --out certs
#   lockstep cert server kms1-api --host kms1.example.com --host 127.0.0.1 --ca ca --out certs

# The name in this node's certificate.
name: kms1

# Holds the encrypted Raft log and snapshots, and this node's identity. Use a dedicated directory on a local disk,
# not a network file system.
data_dir: /var/lib/lockstep/data

# Set to "." to resolve relative paths in data_dir, audit.file, api_tls and peer_tls from this file's directory.
#base_dir: ""

# The three or five nodes that form the cluster, including this node. The list must be the same on every node.
peers:
  kms1: kms1.example.com:8300
  kms2: kms2.example.com:8300
  kms3: kms3.example.com:8300

# Nodes communicate over mutual TLS on one port. The files are reloaded when they change.
peer_tls:
  ca_file: /etc/lockstep/ca.pem
  cert_file: /etc/lockstep/kms1.pem
  key_file: /etc/lockstep/kms1-key.pem
#peer_listen: ":8300"
#peer_addr: kms1.example.com:8300

# The client API. Its certificate can come from a different CA.
api_addr: https://kms1.example.com:8200
api_tls:
  cert_file: /etc/lockstep/kms1-api.pem
  key_file: /etc/lockstep/kms1-api-key.pem
  #ca_file: ""
#api_listen: ":8200"

# Each request is written to the audit log before the response is sent. If the disk is full, the node stops serving.
# The file must be outside data_dir.
audit:
  file: /var/log/lockstep/audit.jsonl
  #sinks: []             # more destinations, such as syslog+tls://logs.example.com:6514?ca_file=/etc/lockstep/logs-ca.pem
  #require: 1            # how many destinations, including the file, must accept each record
  #require_file: true    # false: syslog or stdout alone may accept a record, which can then be lost
  #durability: write     # fsync: reads and cryptographic calls wait for the disk too, as changes do
  #timeout: 2s
  #max_size: 268435456
  #max_age: 24h
  #compress: true        # gzip rotated files; set to false if other programs need them uncompressed
  #retain: 0s            # such as 9600h; 0s keeps rotated files forever
  #retain_size: 0

# Scheduled, verified backups, for example every 24h. Configure them on every node. For a bucket, set the credentials
# in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
#backup:
  #schedule: 0s
  #to: ""                # s3://BUCKET/PREFIX, or a directory that is not on a node's own disk
  #retain: 720h

# The provider that unseals this node at startup: aws-kms:KEY, tpm:DEVICE, peer:DEVICE, exec:PROGRAM or file:PATH.
# Key shares continue to work. Read docs/operations/key-shares.md first.
#auto_unseal: ""

# The token required to run 'operator init' from another machine. Prefer to set it as LOCKSTEP_INIT_TOKEN, and remove
# it after the first unseal.
#init_token: ""

# ARNs have the form arn:PARTITION:kms:REGION:ACCOUNT:key/ID. Choose these values before you run 'operator init'.
#partition: aws
#operator_account_id: "000000000000"
#regions: [us-east-1]

# Caller identification: proxies trusted for X-Forwarded-For, client certificates, and allowed OpenID Connect hosts.
#trusted_proxies: []
#client_certificates: false
#issuer_hosts: []

# External key store proxies: allowed hosts, their CAs, and a client certificate for proxies that require one.
#key_store_hosts: []
#key_store_ca_file: ""
#key_store_cert_file: ""
#key_store_key_file: ""

# Connections to buckets and AWS always use HTTPS_PROXY and NO_PROXY. Set to true to also use these variables for
# OpenID Connect issuers and external key stores.
#proxy_from_environment: false

# A replica serves all requests but does not vote.
#replica: false

# The data center or zone of this node, if the cluster spans several.
#site: ""

# Serve the web console at /ui/ on the API address.
#console: true

# Set to false to serve every request with Go's net/http, which uses more CPU.
#lean_http: true

# Listen address for HashiCorp Vault and OpenBao clients, such as ":8400".
#vault_listen: ""

# Listen address for KMIP clients, such as ":5696". It uses the api_tls certificate unless kmip_tls is set.
#kmip_listen: ""
#kmip_tls:
  #ca_file: ""
  #cert_file: ""
  #key_file: ""

# Prometheus metrics: served without authentication on metrics_listen, or with metrics_token on the API address.
#metrics_listen: ""
#metrics_token: ""
#metrics_keys: 50

#log:
  #level: info
  #format: text
  #levels: []

#limits:
  #requests_per_second: 0
  #requests_burst: 0
  #max_concurrent: 1024
  #max_connections: 0
  #max_body_bytes: 1048576
  # 0 means 4096 bytes in the REST API and 512 KiB in the Vault API. Any other value applies to both.
  #max_plaintext_bytes: 0
  # 0 means 100000 keys and secrets, and 1000000 secret versions. Any other value applies to each.
  #max_keys_per_account: 0
  #max_key_bytes_per_account: 0
  #max_secret_bytes_per_account: 268435456
  # 0 means half of max_body_bytes, from 32 to 512 KiB.
  #max_secret_value_bytes: 0

# How long the health check returns 503 before the node stops, so that load balancers can drain it.
#stop_delay: 5s

# How long all nodes must run a new release before the upgrade is finalized. After that, you cannot roll back.
#level_soak: 24h

# Key memory that cannot be locked may be swapped to disk. Prefer raising the limit (LimitMEMLOCK=) to enabling this.
#allow_unlocked_memory: false

# The defaults suit a local network. Across sites, set heartbeat_timeout and election_timeout to several times the
# round-trip time.
#raft:
  #heartbeat_timeout: 350ms
  #election_timeout: 350ms
  #commit_timeout: 5ms
  #trailing_logs: 200000
  #trailing_bytes: 33554432
  #snapshot_threshold: 50000
  #snapshot_bytes: 8388608
  #snapshot_interval: 30s
  #checkpoint_interval: 1m
