# A Prometheus configuration that scrapes a three-node cluster and evaluates the alert rules in this directory.
#
# Use one job per cluster, because the rules group nodes by the job label. The job name must begin with "lockstep".
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - lockstep.rules.yml

scrape_configs:
  - job_name: lockstep
    # Nodes with metrics_token in their configuration serve /metrics on the API's address. For nodes with metrics_listen,
    # use that address below and omit scheme, tls_config and authorization.
    scheme: https
    tls_config:
      ca_file: /etc/prometheus/lockstep-ca.pem
    authorization:
      credentials_file: /etc/prometheus/lockstep-metrics-token
    static_configs:
      - targets:
          - kms1.example.com:8200
          - kms2.example.com:8200
          - kms3.example.com:8200
