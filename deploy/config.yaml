# One node of a Lockstep cluster, for 'lockstep server --config FILE'. 'lockstep server --config FILE --check' says what is
# wrong with it. A line that begins with '#' and no blank holds a default. docs/reference/configuration.md lists every setting;
# each is also a variable: api_tls.cert_file is LOCKSTEP_API_TLS_CERT_FILE.

# The certificates below are made on a machine that is no node; the CA's key stays there:
#   lockstep cert ca --out ca
#   lockstep cert node kms1 --host kms1.example.com --ca ca --out certs
#   lockstep cert server kms1-api --host kms1.example.com --host 127.0.0.1 --ca ca --out certs

# The name in this node's certificate.
name: kms1

# The log, snapshots and this node's identity: ciphertext. A directory of its own on a local disk, no network file system.
data_dir: /var/lib/lockstep/data

# With ".", relative paths in data_dir, audit.file, api_tls and peer_tls begin in this file's directory.
#base_dir: ""

# All nodes that form the cluster, this one too, and the same on each: three or five.
peers:
  kms1: kms1.example.com:8300
  kms2: kms2.example.com:8300
  kms3: kms3.example.com:8300

# Between the nodes: mutual TLS on one port. The files are read again when they change.
peer_tls:
  ca_file: /etc/lockstep/ca.pem
  cert_file: /etc/lockstep/kms1.pem
  key_file: /etc/lockstep/kms1-key.pem
#peer_listen: ":8300"
#peer_addr: kms1.example.com:8300

# For clients. The certificate may be one of another CA.
api_addr: https://kms1.example.com:8200
api_tls:
  cert_file: /etc/lockstep/kms1-api.pem
  key_file: /etc/lockstep/kms1-api-key.pem
  #ca_file: ""
#api_listen: ":8200"

# Every call leaves a record here before its answer leaves: a disk that is full stops the node. Keep the directory apart from data_dir.
audit:
  file: /var/log/lockstep/audit.jsonl
  #sinks: []             # further places, such as syslog+tls://logs.example.com:6514?ca_file=/etc/lockstep/logs-ca.pem
  #require: 1            # so many of the file and the sinks must have a record
  #require_file: true    # false: syslog or stdout alone may accept a record, which can then be lost
  #durability: write     # fsync: a record survives power loss, and each call waits for the disk
  #timeout: 2s
  #max_size: 268435456
  #max_age: 24h
  #compress: true        # rotated files, with gzip; false when programs read them as they are
  #retain: 0s            # such as 9600h; 0s keeps rotated files for good
  #retain_size: 0

# Backups that the node makes and verifies by itself, such as each 24h. Set them on every node. The credentials of a bucket are in AWS_ACCESS_KEY_ID and
# AWS_SECRET_ACCESS_KEY.
#backup:
  #schedule: 0s
  #to: ""                # s3://BUCKET/PREFIX, or a directory that is on none of the nodes
  #retain: 720h

# What unseals this node when it starts, beside key shares: aws-kms:KEY, tpm:DEVICE, peer:DEVICE, exec:PROGRAM or
# file:PATH. Read docs/operations/key-shares.md first.
#auto_unseal: ""

# What 'operator init' must show when it comes from another machine. Better set as LOCKSTEP_INIT_TOKEN, and removed after the first unseal.
#init_token: ""

# ARNs are arn:PARTITION:kms:REGION:ACCOUNT:key/ID. Choose them before 'operator init'.
#partition: aws
#operator_account_id: "000000000000"
#regions: [us-east-1]

# Who asks: proxies whose X-Forwarded-For counts, certificates of clients, the issuers of OpenID Connect tokens.
#trusted_proxies: []
#client_certificates: false
#issuer_hosts: []

# Where the proxies of external key stores may be, their CAs, and a client certificate for those that ask.
#key_store_hosts: []
#key_store_ca_file: ""
#key_store_cert_file: ""
#key_store_key_file: ""

# Buckets and AWS are always reached as HTTPS_PROXY and NO_PROXY say. With this, issuers and key stores are too.
#proxy_from_environment: false

# A replica serves everything and has no vote.
#replica: false

# The data center or zone of this node, if the cluster spans several.
#site: ""

# The console, at /ui/ of the API's address.
#console: true

# False serves every request with net/http alone, which takes more processor time.
#lean_http: true

# For clients of HashiCorp Vault and OpenBao, such as ":8400".
#vault_listen: ""

# For KMIP's clients, such as ":5696". They see the certificate of api_tls, unless kmip_tls names another.
#kmip_listen: ""
#kmip_tls:
  #ca_file: ""
  #cert_file: ""
  #key_file: ""

# Prometheus: without a name or password on an address of its own, or on the API's address with a token.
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
  #max_body_bytes: 1048576
  #max_plaintext_bytes: 4096
  #max_keys_per_account: 100000
  #max_key_bytes_per_account: 0
  #max_secret_bytes_per_account: 268435456
  #max_secret_value_bytes: 32768

# For load balancers: health says 503 for so long before the node stops.
#stop_delay: 5s

# Every node runs a new release for so long before none can return to the one before.
#level_soak: 24h

# Key memory that cannot be locked may be swapped to disk: raise the limit (LimitMEMLOCK=) rather than allow it.
#allow_unlocked_memory: false

# The defaults fit a local network. Between sites, both time-outs are several times what a message and its answer take.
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
