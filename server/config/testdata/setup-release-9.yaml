# The node 1e3 of a Lockstep cluster. This file holds secret tokens.
# 'lockstep server --config FILE --check' checks it. A change takes effect at
# the next start. 'lockstep server --help' lists all settings.

# The name in this node's certificate.
name: "1e3"

# The data center or zone. Nodes of one site may fail together.
site: "no"

# Relative paths in data_dir, audit.file, api_tls and peer_tls are relative to
# this file's directory. Use absolute paths for all other settings.
base_dir: .

# The encrypted keys and the Raft log. Use a local disk.
# This node shares its machine. Under lockstep.service, use
# /var/lib/lockstep/data here, and /var/log/lockstep/audit.jsonl below.
data_dir: data

# The nodes that form the cluster. All of them need the same list. Do not change
# it when you add a node, unless it lists only this node, or the new node is at
# a second site.
peers:
  - 1e3=[::1]:22500
  - true=127.0.0.1:22501
  - 007=127.0.0.1:22502

# For the other nodes: mutual TLS. Renewed certificates need no restart.
peer_listen: '[::1]:22500'
peer_tls:
  ca_file: ca.pem
  cert_file: peer.pem
  key_file: peer-key.pem

# For clients and the console. The certificate may come from another CA.
api_listen: '[::1]:22400'
api_addr: https://[::1]:22400
api_tls:
  cert_file: api.pem
  key_file: api-key.pem

# For clients of Vault and OpenBao. Set to "" to disable the Vault API.
vault_listen: "[::1]:22600"

# For KMIP clients (databases, storage, hypervisors). Set to "" to disable.
kmip_listen: "[::1]:22700"

# Lets the operator's profile initialize the cluster. Remove it after the first
# unseal.
init_token: an-example-init_token-of-32-characters

# The bearer token for GET /metrics: for Prometheus and 'lockstep doctor'.
metrics_token: an-example-metrics_token-of-32-characters

# Every request is recorded before it is answered, so a node with a full disk
# refuses requests. The oldest files are deleted beyond 'retain_size' bytes.
audit:
  file: audit.jsonl
  retain_size: 21474836480
  #retain: 9600h
  #sinks: ["syslog+tls://logs.example.com:6514"]

# Scheduled backups. A directory must exist, and be writable for the service: see
# backup.conf. A bucket's credentials belong in /etc/lockstep/environment.
backup:
  schedule: 24h
  to: /mnt/a b#c

# The parts of every ARN. A comment shows a default. They must be the same on
# all nodes. Choose them before 'lockstep operator init'.
partition: aws-us-gov
operator_account_id: "012345678901"
regions: [us-gov-west-1, us-gov-east-1]
