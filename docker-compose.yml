# Runs three nodes on one machine, with mutual TLS between them, TLS on the API, and separate volumes for each node.
# Follow docs/deploy/containers.md to create the certificates, and .env with the required variables.
# This file works with both docker-compose 1.29 and Compose v2.
x-node: &node
  build: . # With one image name for all nodes, each 'up' of Compose v2 would recreate and seal them.
  # The containers run with your group ID, but not your user ID, so that they can read the private keys in ./certs.
  user: "65532:${LOCKSTEP_GID:?run bash deploy/certs.sh}"
  restart: unless-stopped
  stop_grace_period: 30s # allows time for stop_delay and a graceful shutdown
  ulimits:
    core: 0
  cap_drop: [ALL]
  read_only: true
  security_opt: ["no-new-privileges:true"]
  env_file: [deploy/compose.env] # If you add a file of your own, list it after this one.

x-environment: &environment
  LOCKSTEP_DATA_DIR: /var/lib/lockstep/data
  LOCKSTEP_AUDIT_FILE: /var/log/lockstep/audit.jsonl
  LOCKSTEP_API_LISTEN: ":8200"
  LOCKSTEP_PEER_LISTEN: ":8300"
  LOCKSTEP_VAULT_LISTEN: ":8400"
  LOCKSTEP_KMIP_LISTEN: ":5696"
  LOCKSTEP_PEERS: node-0=node-0:8300,node-1=node-1:8300,node-2=node-2:8300
  LOCKSTEP_PEER_TLS_CA_FILE: /certs/ca.pem
  LOCKSTEP_API_TLS_CA_FILE: /certs/ca.pem
  LOCKSTEP_INIT_TOKEN: ${LOCKSTEP_INIT_TOKEN:?run bash deploy/certs.sh}
  LOCKSTEP_METRICS_TOKEN: # from .env or your environment; without it the API serves no metrics
  # for the health check, which is a client of the node's own API
  LOCKSTEP_ADDR: https://127.0.0.1:8200
  LOCKSTEP_CACERT: /certs/ca.pem

# deploy/certs.sh creates ./backups, which survives 'down -v', and names it in .env. The fallback is a volume, because
# Docker would create a missing directory that only root can write.
x-backups: &backups ${LOCKSTEP_BACKUP_DIR:-backups}:/var/backups/lockstep

services:
  node-0:
    <<: *node
    command: [server]
    environment:
      <<: *environment
      LOCKSTEP_NAME: node-0
      LOCKSTEP_API_ADDR: https://127.0.0.1:8200
      LOCKSTEP_API_TLS_CERT_FILE: /certs/node-0-api.pem
      LOCKSTEP_API_TLS_KEY_FILE: /certs/node-0-api-key.pem
      LOCKSTEP_PEER_TLS_CERT_FILE: /certs/node-0.pem
      LOCKSTEP_PEER_TLS_KEY_FILE: /certs/node-0-key.pem
    ports: ["127.0.0.1:8200:8200", "127.0.0.1:8400:8400", "127.0.0.1:5696:5696"]
    volumes:
      - node-0:/var/lib/lockstep
      - node-0-audit:/var/log/lockstep
      - *backups
      - ./certs/ca.pem:/certs/ca.pem:ro
      - ./certs/node-0.pem:/certs/node-0.pem:ro
      - ./certs/node-0-key.pem:/certs/node-0-key.pem:ro
      - ./certs/node-0-api.pem:/certs/node-0-api.pem:ro
      - ./certs/node-0-api-key.pem:/certs/node-0-api-key.pem:ro

  node-1:
    <<: *node
    command: [server]
    environment:
      <<: *environment
      LOCKSTEP_NAME: node-1
      LOCKSTEP_API_ADDR: https://127.0.0.1:8201
      LOCKSTEP_API_TLS_CERT_FILE: /certs/node-1-api.pem
      LOCKSTEP_API_TLS_KEY_FILE: /certs/node-1-api-key.pem
      LOCKSTEP_PEER_TLS_CERT_FILE: /certs/node-1.pem
      LOCKSTEP_PEER_TLS_KEY_FILE: /certs/node-1-key.pem
    ports: ["127.0.0.1:8201:8200", "127.0.0.1:8401:8400", "127.0.0.1:5697:5696"]
    volumes:
      - node-1:/var/lib/lockstep
      - node-1-audit:/var/log/lockstep
      - *backups
      - ./certs/ca.pem:/certs/ca.pem:ro
      - ./certs/node-1.pem:/certs/node-1.pem:ro
      - ./certs/node-1-key.pem:/certs/node-1-key.pem:ro
      - ./certs/node-1-api.pem:/certs/node-1-api.pem:ro
      - ./certs/node-1-api-key.pem:/certs/node-1-api-key.pem:ro

  node-2:
    <<: *node
    command: [server]
    environment:
      <<: *environment
      LOCKSTEP_NAME: node-2
      LOCKSTEP_API_ADDR: https://127.0.0.1:8202
      LOCKSTEP_API_TLS_CERT_FILE: /certs/node-2-api.pem
      LOCKSTEP_API_TLS_KEY_FILE: /certs/node-2-api-key.pem
      LOCKSTEP_PEER_TLS_CERT_FILE: /certs/node-2.pem
      LOCKSTEP_PEER_TLS_KEY_FILE: /certs/node-2-key.pem
    ports: ["127.0.0.1:8202:8200", "127.0.0.1:8402:8400", "127.0.0.1:5698:5696"]
    volumes:
      - node-2:/var/lib/lockstep
      - node-2-audit:/var/log/lockstep
      - *backups
      - ./certs/ca.pem:/certs/ca.pem:ro
      - ./certs/node-2.pem:/certs/node-2.pem:ro
      - ./certs/node-2-key.pem:/certs/node-2-key.pem:ro
      - ./certs/node-2-api.pem:/certs/node-2-api.pem:ro
      - ./certs/node-2-api-key.pem:/certs/node-2-api-key.pem:ro

volumes:
  node-0:
  node-0-audit:
  node-1:
  node-1-audit:
  node-2:
  node-2-audit:
  backups:
