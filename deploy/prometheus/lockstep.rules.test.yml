# Tests of the alert rules: 'promtool test rules lockstep.rules.test.yml'. Each alert has one test in which it fires and one, near
# it, in which it does not; each test says everything that fires. Where an annotation shows the value, a test says what it shows.
rule_files:
  - lockstep.rules.yml

evaluation_interval: 1m

tests:
  - name: LockstepNodeDown fires
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '0x20'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 3m
        exp_samples:
          - labels: '{alertname="LockstepNodeDown"}'
            value: 1
  - name: LockstepNodeDown is silent
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '0x6 1x20'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 3m
        exp_samples: []
  - name: LockstepClusterEmpty fires
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x40'
      - series: 'lockstep_initialized{job="lockstep",instance="a"}'
        values: '0x40'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 31m
        exp_samples:
          - labels: '{alertname="LockstepClusterEmpty"}'
            value: 1
  - name: LockstepClusterEmpty is silent
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x40'
      - series: 'lockstep_initialized{job="lockstep",instance="a"}'
        values: '0x25 1x15'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 31m
        exp_samples: []
  - name: LockstepPeerUnreachable fires
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x20'
      - series: 'lockstep_peer_reachable{job="lockstep",instance="a",peer="kms2"}'
        values: '0x20'
      - series: 'lockstep_build_info{job="lockstep",instance="b",node="kms2"}'
        values: '1x20'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 2m
        exp_samples:
          - labels: '{alertname="LockstepPeerUnreachable"}'
            value: 1
  - name: LockstepPeerUnreachable is silent
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x20'
      - series: 'lockstep_peer_reachable{job="lockstep",instance="a",peer="kms2"}'
        values: '1 0x20'
      - series: 'lockstep_build_info{job="lockstep",instance="b",node="kms2"}'
        values: '1 stale'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 2m
        exp_samples: []
  - name: LockstepWritesStalled fires
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x200'
      - series: 'lockstep_health_warning{job="lockstep",instance="a",code="writes_stalled"}'
        values: '1x20'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 1m
        exp_samples:
          - labels: '{alertname="LockstepWritesStalled"}'
            value: 1
  - name: LockstepWritesStalled is silent
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x200'
      - series: 'lockstep_health_warning{job="lockstep",instance="a",code="receiving_snapshot"}'
        values: '1x20'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 1m
        exp_samples: []
  - name: LockstepConnectionsAbandoned fires
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x200'
      - series: 'lockstep_health_warning{job="lockstep",instance="a",code="connections_abandoned"}'
        values: '1x20'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 1m
        exp_samples:
          - labels: '{alertname="LockstepConnectionsAbandoned"}'
            value: 1
  - name: LockstepConnectionsAbandoned is silent
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x200'
      - series: 'lockstep_health_warning{job="lockstep",instance="a",code="receiving_snapshot"}'
        values: '1x20'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 1m
        exp_samples: []
  - name: LockstepVersionsDiffer fires
    interval: 5m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x200'
      - series: 'lockstep_build_info{job="lockstep",instance="a",version="1.7.0"}'
        values: '1x200'
      - series: 'lockstep_build_info{job="lockstep",instance="b",version="1.8.0"}'
        values: '1x200'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 13h
        exp_samples:
          - labels: '{alertname="LockstepVersionsDiffer"}'
            value: 1
  - name: LockstepVersionsDiffer is silent
    interval: 5m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x200'
      - series: 'lockstep_build_info{job="lockstep",instance="a",version="1.7.0"}'
        values: '1x100 stale'
      - series: 'lockstep_build_info{job="lockstep",instance="b",version="1.8.0"}'
        values: '1x200'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 13h
        exp_samples: []
  - name: LockstepInodesLow fires
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x200'
      - series: 'lockstep_disk_inodes{job="lockstep",instance="a",directory="data"}'
        values: '1000x20'
      - series: 'lockstep_disk_free_inodes{job="lockstep",instance="a",directory="data"}'
        values: '99x20'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples:
          - labels: '{alertname="LockstepInodesLow"}'
            value: 1
  - name: LockstepInodesLow is silent
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x200'
      - series: 'lockstep_disk_inodes{job="lockstep",instance="a",directory="data"}'
        values: '1000x20'
      - series: 'lockstep_disk_free_inodes{job="lockstep",instance="a",directory="data"}'
        values: '101x20'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples: []
  - name: LockstepCertificateNotLoaded fires
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x200'
      - series: 'lockstep_health_warning{job="lockstep",instance="a",code="tls_reload"}'
        values: '1x60'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 31m
        exp_samples:
          - labels: '{alertname="LockstepCertificateNotLoaded"}'
            value: 1
  - name: LockstepCertificateNotLoaded is silent
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x200'
      - series: 'lockstep_health_warning{job="lockstep",instance="a",code="tls_reload"}'
        values: '1x20 stale'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 31m
        exp_samples: []
  - name: LockstepNodeRestarting fires
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x200'
      - series: 'lockstep_health_warning{job="lockstep",instance="a",code="restarting"}'
        values: '1 stale _ 1 stale'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples:
          - labels: '{alertname="LockstepNodeRestarting"}'
            value: 1
  - name: LockstepNodeRestarting is silent
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x200'
      - series: 'lockstep_health_warning{job="lockstep",instance="a",code="restarting"}'
        values: '0 stale _ 0 stale _ 0x10'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 8m
        exp_samples: []
  - name: LockstepKeyMaterialExpiring fires
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x200'
      - series: 'lockstep_key_material_expiry_timestamp_seconds{job="lockstep",instance="a",key_id="k"}'
        values: '600000x20'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 5m
        exp_samples:
          - labels: '{alertname="LockstepKeyMaterialExpiring"}'
            value: 1
  - name: LockstepKeyMaterialExpiring is silent
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x200'
      - series: 'lockstep_key_material_expiry_timestamp_seconds{job="lockstep",instance="a",key_id="k"}'
        values: '700000x20'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 5m
        exp_samples: []
  - name: LockstepConfigInvalid fires
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x200'
      - series: 'lockstep_health_warning{job="lockstep",instance="a",code="config_invalid"}'
        values: '1x60'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 31m
        exp_samples:
          - labels: '{alertname="LockstepConfigInvalid"}'
            value: 1
  - name: LockstepConfigInvalid is silent
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x200'
      - series: 'lockstep_health_warning{job="lockstep",instance="a",code="config_invalid"}'
        values: '1x20 stale'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 31m
        exp_samples: []
  - name: LockstepDataDirMissing fires
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x20'
      - series: 'lockstep_data_dir_missing{job="lockstep",instance="a"}'
        values: '0 1x20'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 1m
        exp_samples:
          - labels: '{alertname="LockstepDataDirMissing"}'
            value: 1
  - name: LockstepDataDirMissing is silent
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x20'
      - series: 'lockstep_data_dir_missing{job="lockstep",instance="a"}'
        values: '0x20'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 1m
        exp_samples: []
  - name: LockstepNotWatched fires
    interval: 15s
    input_series:
      - series: 'up{job="another",instance="a"}'
        values: '1x40'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples:
          - labels: '{alertname="LockstepNotWatched"}'
            value: 1
  # Nor is anything else raised where series are missing.
  - name: LockstepNotWatched is silent
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x500'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 1h
        exp_samples: []
  - name: LockstepNodeNotWatched fires
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x100'
      - series: 'up{job="lockstep",instance="b"}'
        values: '1x100'
      - series: 'up{job="lockstep-2",instance="c"}'
        values: '1x100'
      - series: 'lockstep_members{job="lockstep",instance="a"}'
        values: '3x100'
      - series: 'lockstep_lag_seconds{job="lockstep",instance="a"}'
        values: '1x100'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples:
          - labels: '{alertname="LockstepNodeNotWatched"}'
            value: 1
    alert_rule_test:
      - alertname: LockstepNodeNotWatched
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: lockstep}
            exp_annotations:
              summary: "Prometheus does not scrape every member of lockstep"
              description: "The cluster has 3 members, but fewer scrape targets. Members that are not scraped raise no alerts."
              runbook: "Run 'lockstep operator members' and add the missing members to the scrape targets. If a member is permanently lost, remove it from the cluster (docs/operations/nodes.md, Replacing a node)."
  - name: LockstepNodeNotWatched is silent
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x100'
      - series: 'up{job="lockstep",instance="b"}'
        values: '1x100'
      - series: 'lockstep_members{job="lockstep",instance="a"}'
        values: '3x40 2x60'
      - series: 'lockstep_lag_seconds{job="lockstep",instance="a"}'
        values: '1x100'
      - series: 'lockstep_members{job="lockstep",instance="b"}' # it is cut off
        values: '3x100'
      - series: 'lockstep_lag_seconds{job="lockstep",instance="b"}'
        values: '1x10 300x90'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples: []
  - name: LockstepBackupOverdue fires
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x200'
      - series: 'lockstep_backup_overdue_seconds{job="lockstep",instance="a"}'
        values: '0x10 60+60x100'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 80m
        exp_samples:
          - labels: '{alertname="LockstepBackupOverdue"}'
            value: 1
    alert_rule_test:
      - alertname: LockstepBackupOverdue
        eval_time: 80m
        exp_alerts:
          - exp_labels: {severity: warning, job: lockstep, instance: a}
            exp_annotations:
              summary: "a reports an overdue backup"
              description: "A backup was due 1h 10m 0s ago. If all disks are lost, changes since the last backup cannot be recovered."
              runbook: "Run 'lockstep status' to see why the last backup failed, and check the node's log for details. Unseal any sealed nodes, because they cannot create backups. Until scheduled backups work again, back up manually with 'lockstep operator snapshot save FILE'."
  - name: LockstepBackupOverdue is silent
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x200'
      - series: 'lockstep_backup_overdue_seconds{job="lockstep",instance="a"}'
        values: '0x10 60+60x50 0x100'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 80m
        exp_samples: []
  - name: LockstepNotBackedUp fires
    interval: 5m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x100'
      - series: 'lockstep_initialized{job="lockstep",instance="a"}'
        values: '1x100'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 7h
        exp_samples:
          - labels: '{alertname="LockstepNotBackedUp"}'
            value: 1
  # One node of the cluster makes them.
  - name: LockstepNotBackedUp is silent
    interval: 5m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x100'
      - series: 'up{job="lockstep",instance="b"}'
        values: '1x100'
      - series: 'lockstep_initialized{job="lockstep",instance="a"}'
        values: '1x100'
      - series: 'lockstep_initialized{job="lockstep",instance="b"}'
        values: '1x100'
      - series: 'lockstep_backup_overdue_seconds{job="lockstep",instance="b"}'
        values: '0x100'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 7h
        exp_samples: []
  - name: LockstepCannotUnseal fires
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x100'
      - series: 'lockstep_sealed{job="lockstep",instance="a"}'
        values: '0x100'
      - series: 'lockstep_auto_unseal_ready{job="lockstep",instance="a"}'
        values: '1x10 0x90'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 45m
        exp_samples:
          - labels: '{alertname="LockstepCannotUnseal"}'
            value: 1
  - name: LockstepCannotUnseal is silent
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x100'
      - series: 'lockstep_sealed{job="lockstep",instance="a"}'
        values: '0x100'
      - series: 'lockstep_auto_unseal_ready{job="lockstep",instance="a"}'
        values: '1x10 0x20 1x70'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 45m
        exp_samples: []
  - name: LockstepNodeSealed fires
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_sealed{job="lockstep",instance="a"}'
        values: '1x40'
      - series: 'lockstep_initialized{job="lockstep",instance="a"}'
        values: '1x40'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples:
          - labels: '{alertname="LockstepNodeSealed"}'
            value: 1
  - name: LockstepNodeSealed is silent
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_sealed{job="lockstep",instance="a"}'
        values: '1x40'
      - series: 'lockstep_initialized{job="lockstep",instance="a"}'
        values: '0x40'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples: []
  - name: LockstepNoQuorum fires
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_leader_known{job="lockstep",instance="a"}'
        values: '0x20'
      - series: 'lockstep_leader_known{job="lockstep",instance="b"}'
        values: '0x20'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 2m
        exp_samples:
          - labels: '{alertname="LockstepNoQuorum"}'
            value: 1
  # The leader is c, which Prometheus does not reach.
  - name: LockstepNoQuorum is silent
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_leader{job="lockstep",instance="a"}'
        values: '0x20'
      - series: 'lockstep_leader_known{job="lockstep",instance="a"}'
        values: '1x20'
      - series: 'lockstep_leader{job="lockstep",instance="b"}'
        values: '0x20'
      - series: 'lockstep_leader_known{job="lockstep",instance="b"}'
        values: '1x20'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 2m
        exp_samples: []
  # Two of the healthy members have no vote.
  - name: LockstepQuorumAtRisk fires
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_members_healthy{job="lockstep",instance="a"}'
        values: '4x40'
      - series: 'lockstep_voters_healthy{job="lockstep",instance="a"}'
        values: '2x40'
      - series: 'lockstep_voters{job="lockstep",instance="a"}'
        values: '3x40'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples:
          - labels: '{alertname="LockstepQuorumAtRisk"}'
            value: 1
    alert_rule_test:
      - alertname: LockstepQuorumAtRisk
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: lockstep}
            exp_annotations:
              summary: "lockstep will lose quorum if one more voter fails"
              description: "The leader is in contact with 2 healthy voters. If one more fails, writes stop."
              runbook: "Run 'lockstep operator members' to find the unhealthy voters. Repair or replace them (docs/operations/nodes.md, Replacing a node)."
  - name: LockstepQuorumAtRisk is silent
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_voters_healthy{job="lockstep",instance="a"}'
        values: '4x40'
      - series: 'lockstep_voters{job="lockstep",instance="a"}'
        values: '5x40'
      - series: 'lockstep_voters_healthy{job="lockstep-single",instance="c"}'
        values: '1x40'
      - series: 'lockstep_voters{job="lockstep-single",instance="c"}'
        values: '1x40'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples: []
  - name: LockstepLeaderUnstable fires
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x100'
      - series: 'lockstep_raft_leader_changes_total{job="lockstep",instance="a"}'
        values: '0x20 0+1x40'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 16m
        exp_samples:
          - labels: '{alertname="LockstepLeaderUnstable"}'
            value: 1
    alert_rule_test:
      - alertname: LockstepLeaderUnstable
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, job: lockstep}
            exp_annotations:
              summary: "lockstep has frequent leader changes"
              description: "A node has seen about 40.35 leader changes in 15 minutes. Each pauses writes for about a second."
              runbook: "Check for slow disks (lockstep_log_append_duration_seconds), overloaded hosts and packet loss (lockstep_raft_last_contact_seconds). If latency between nodes is high, increase raft.heartbeat_timeout."
  - name: LockstepLeaderUnstable is silent
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x100'
      - series: 'lockstep_raft_leader_changes_total{job="lockstep",instance="a"}'
        values: '0x20 0+1x3 3x60'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 16m
        exp_samples: []
  - name: LockstepLeaseNearEnd fires
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_lease_remaining_seconds{job="lockstep",instance="a"}'
        values: '29x10'
      - series: 'lockstep_revocation_bound_seconds{job="lockstep",instance="a"}'
        values: '60x10'
      - series: 'lockstep_sealed{job="lockstep",instance="a"}'
        values: '0x10'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 1m
        exp_samples:
          - labels: '{alertname="LockstepLeaseNearEnd"}'
            value: 1
    alert_rule_test:
      - alertname: LockstepLeaseNearEnd
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, job: lockstep, instance: a}
            exp_annotations:
              summary: "a stops serving requests in 29 s"
              description: "The node has not renewed its lease for half of revocation_bound. When the lease expires, requests fail with no_lease."
              runbook: "Check that the cluster has a leader and that this node can reach it over the network (lockstep_raft_last_contact_seconds). No action is needed on the node itself."
  - name: LockstepLeaseNearEnd is silent
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_lease_remaining_seconds{job="lockstep",instance="a"}'
        values: '0x10'
      - series: 'lockstep_revocation_bound_seconds{job="lockstep",instance="a"}'
        values: '60x10'
      - series: 'lockstep_sealed{job="lockstep",instance="a"}'
        values: '1x10'
      - series: 'lockstep_lease_remaining_seconds{job="lockstep",instance="b"}'
        values: '31x10'
      - series: 'lockstep_revocation_bound_seconds{job="lockstep",instance="b"}'
        values: '60x10'
      - series: 'lockstep_sealed{job="lockstep",instance="b"}'
        values: '0x10'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 1m
        exp_samples: []
  - name: LockstepClockOff fires
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_clock_synchronized{job="lockstep",instance="a"}'
        values: '0x40'
      - series: 'lockstep_leader_known{job="lockstep",instance="a"}'
        values: '1x40'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples:
          - labels: '{alertname="LockstepClockOff"}'
            value: 1
  - name: LockstepClockOff is silent
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_clock_synchronized{job="lockstep",instance="a"}'
        values: '0x40'
      - series: 'lockstep_leader_known{job="lockstep",instance="a"}'
        values: '0x40'
      - series: 'lockstep_leader_known{job="lockstep",instance="b"}'
        values: '1x40'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples: []
  - name: LockstepTimeAhead fires
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_time_ahead_seconds{job="lockstep",instance="a"}'
        values: '691200x40'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples:
          - labels: '{alertname="LockstepTimeAhead"}'
            value: 1
  - name: LockstepTimeAhead is silent
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_time_ahead_seconds{job="lockstep",instance="a"}'
        values: '691200x10 0x30'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples: []
  - name: LockstepDeletionsHeld fires
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_deletions_held{job="lockstep",instance="a"}'
        values: '2x40'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples:
          - labels: '{alertname="LockstepDeletionsHeld"}'
            value: 1
  - name: LockstepDeletionsHeld is silent
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_deletions_held{job="lockstep",instance="a"}'
        values: '2x10 0x30'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples: []
  - name: LockstepStateDiffers fires
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_quarantined{job="lockstep",instance="a"}'
        values: '0x10'
      - series: 'lockstep_digest_split{job="lockstep",instance="a"}'
        values: '1x10'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 1m
        exp_samples:
          - labels: '{alertname="LockstepStateDiffers"}'
            value: 1
  - name: LockstepStateDiffers is silent
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_quarantined{job="lockstep",instance="a"}'
        values: '0x10'
      - series: 'lockstep_digest_split{job="lockstep",instance="a"}'
        values: '0x10'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 1m
        exp_samples: []
  - name: LockstepRecordsUnreadable fires
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_unreadable_records{job="lockstep",instance="a"}'
        values: '1x10'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 2m
        exp_samples:
          - labels: '{alertname="LockstepRecordsUnreadable"}'
            value: 1
    alert_rule_test:
      - alertname: LockstepRecordsUnreadable
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, job: lockstep, instance: a}
            exp_annotations:
              summary: "1 records cannot be decrypted on a"
              description: "The data in these records is unavailable on the node."
              runbook: "Find the affected records in the node's log. If the other nodes can read these records, replace this node's data."
  - name: LockstepRecordsUnreadable is silent
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_unreadable_records{job="lockstep",instance="a"}'
        values: '0x10'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 2m
        exp_samples: []
  - name: LockstepResealingStands fires
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x100'
      - series: 'lockstep_old_key_records{job="lockstep",instance="a"}'
        values: '7x100'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 70m
        exp_samples:
          - labels: '{alertname="LockstepResealingStands"}'
            value: 1
    alert_rule_test:
      - alertname: LockstepResealingStands
        eval_time: 70m
        exp_alerts:
          - exp_labels: {severity: warning, job: lockstep, instance: a}
            exp_annotations:
              summary: "7 records are still encrypted with keys that a rekey has replaced"
              description: "No record has been re-encrypted for an hour, according to a. The old keys stay in use until all records are re-encrypted."
              runbook: "Search the leader's log for 'scheduled work failed' to find the error. Run 'lockstep operator rekey status' to see how many records remain."
  - name: LockstepResealingStands is silent
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x100'
      - series: 'lockstep_old_key_records{job="lockstep",instance="a"}'
        values: '1000-1x100'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 70m
        exp_samples: []
  - name: LockstepAuditBlocked fires
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_audit_blocked{job="lockstep",instance="a"}'
        values: '1x10'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 1m
        exp_samples:
          - labels: '{alertname="LockstepAuditBlocked"}'
            value: 1
  - name: LockstepAuditBlocked is silent
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_audit_blocked{job="lockstep",instance="a"}'
        values: '1 1 0x10'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 1m
        exp_samples: []
  - name: LockstepAuditSinkUnhealthy fires
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_audit_sink_healthy{job="lockstep",instance="a",sink="stdout"}'
        values: '0x40'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples:
          - labels: '{alertname="LockstepAuditSinkUnhealthy"}'
            value: 1
  - name: LockstepAuditSinkUnhealthy is silent
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_audit_sink_healthy{job="lockstep",instance="a",sink="stdout"}'
        values: '0x10 1x30'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples: []
  - name: LockstepAuditRecordsMissed fires
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_audit_missed_records_total{job="lockstep",instance="a",sink="stdout"}'
        values: '0x10 3x30'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples:
          - labels: '{alertname="LockstepAuditRecordsMissed"}'
            value: 1
  - name: LockstepAuditRecordsMissed is silent
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_audit_missed_records_total{job="lockstep",instance="a",sink="stdout"}'
        values: '3x40'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples: []
  - name: LockstepAuditFilesStuck fires
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x100'
      - series: 'lockstep_audit_sink_trouble{job="lockstep",instance="a",sink="file:/a"}'
        values: '1x100'
      - series: 'lockstep_audit_sink_healthy{job="lockstep",instance="a",sink="file:/a"}'
        values: '1x100'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples:
          - labels: '{alertname="LockstepAuditFilesStuck"}'
            value: 1
  # A write that fails is another alert.
  - name: LockstepAuditFilesStuck is silent
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x100'
      - series: 'lockstep_audit_sink_trouble{job="lockstep",instance="a",sink="file:/a"}'
        values: '1x100'
      - series: 'lockstep_audit_sink_healthy{job="lockstep",instance="a",sink="file:/a"}'
        values: '0x100'
      - series: 'lockstep_audit_sink_trouble{job="lockstep",instance="b",sink="file:/a"}'
        values: '0x100'
      - series: 'lockstep_audit_sink_healthy{job="lockstep",instance="b",sink="file:/a"}'
        values: '1x100'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples:
          - labels: '{alertname="LockstepAuditSinkUnhealthy"}'
            value: 1
  - name: LockstepAuditAnchorOld fires
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_audit_anchor_age_seconds{job="lockstep",instance="a"}'
        values: '0+15x80'
      - series: 'lockstep_sealed{job="lockstep",instance="a"}'
        values: '0x80'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples:
          - labels: '{alertname="LockstepAuditAnchorOld"}'
            value: 1
    alert_rule_test:
      - alertname: LockstepAuditAnchorOld
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: lockstep, instance: a}
            exp_annotations:
              summary: "The audit log of a has not been anchored for 20m 0s"
              description: "The cluster normally stores the audit log's latest hash every minute. 'lockstep audit verify' cannot detect the truncation of records written since then."
              runbook: "Check that the node is unsealed and that the cluster has a leader (see LockstepNoQuorum). Find the error in the node's log. Anchoring resumes automatically once the cause is fixed."
  - name: LockstepAuditAnchorOld is silent
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_audit_anchor_age_seconds{job="lockstep",instance="a"}'
        values: '0+15x80'
      - series: 'lockstep_sealed{job="lockstep",instance="a"}'
        values: '1x80'
      - series: 'lockstep_audit_anchor_age_seconds{job="lockstep",instance="b"}'
        values: '599x80'
      - series: 'lockstep_sealed{job="lockstep",instance="b"}'
        values: '0x80'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples: []
  - name: LockstepDiskLow fires
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_disk_free_bytes{job="lockstep",instance="a",directory="data"}'
        values: '9e9x40'
      - series: 'lockstep_disk_size_bytes{job="lockstep",instance="a",directory="data"}'
        values: '100e9x40'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples:
          - labels: '{alertname="LockstepDiskLow"}'
            value: 1
  - name: LockstepDiskLow is silent
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_disk_free_bytes{job="lockstep",instance="a",directory="data"}'
        values: '11e9x40'
      - series: 'lockstep_disk_size_bytes{job="lockstep",instance="a",directory="data"}'
        values: '100e9x40'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples: []
  - name: LockstepDiskFills fires
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_disk_remaining_seconds{job="lockstep",instance="a",directory="audit"}'
        values: '6e5x70'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 65m
        exp_samples:
          - labels: '{alertname="LockstepDiskFills"}'
            value: 1
    alert_rule_test:
      - alertname: LockstepDiskFills
        eval_time: 65m
        exp_alerts:
          - exp_labels: {severity: warning, job: lockstep, instance: a, directory: audit}
            exp_annotations:
              summary: "The disk of the audit directory of a will be full in 6d 22h 40m 0s"
              description: "This estimate is based on the last 6 hours. Below 64 MiB the node rejects writes; with a full audit disk it refuses all requests."
              runbook: "Add disk space, or limit audit log retention with audit.retain and audit.retain_size. You can also have audit files deleted after they are archived (docs/operations/audit.md). Keep audit.compress enabled."
  - name: LockstepDiskFills is silent
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_disk_remaining_seconds{job="lockstep",instance="a",directory="audit"}'
        values: '7e5x70'
      - series: 'lockstep_disk_remaining_seconds{job="lockstep",instance="a",directory="data"}'
        values: '1e9x70'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 65m
        exp_samples: []
  - name: LockstepAccountFull fires
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_account_used_ratio{job="lockstep",instance="a",account="1",limit="max_key_bytes_per_account"}'
        values: '0.96x20'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples:
          - labels: '{alertname="LockstepAccountFull"}'
            value: 1
    alert_rule_test:
      - alertname: LockstepAccountFull
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: lockstep, account: "1", limit: max_key_bytes_per_account}
            exp_annotations:
              summary: "Account 1 is full or nearly so"
              description: "At limits.max_key_bytes_per_account the account cannot store new data. It can still use, revoke and delete existing resources."
              runbook: "If the nodes have enough memory, raise the limit on every node. Otherwise, ask the account owner to delete unused resources (docs/reference/limits.md)."
  - name: LockstepAccountFull is silent
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_account_used_ratio{job="lockstep",instance="a",account="1",limit="max_key_bytes_per_account"}'
        values: '0.94x20'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples: []
  - name: LockstepLimitNear fires
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x70'
      - series: 'lockstep_limit_used_ratio{job="lockstep",instance="a",limit="role_tokens",warning="limit_near"}'
        values: '0.9x70'
      - series: 'lockstep_limit_used_ratio{job="lockstep",instance="a",limit="access_keys",warning="none"}'
        values: '1x70'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples:
          - labels: '{alertname="LockstepLimitNear"}'
            value: 1
    alert_rule_test:
      - alertname: LockstepLimitNear
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: lockstep, limit: role_tokens}
            exp_annotations:
              summary: "The limit role_tokens is at least 90% used"
              description: "At the limit, application requests fail."
              runbook: "Run 'lockstep doctor' to see which resource is near the limit and what to do (docs/reference/limits.md)."
  - name: LockstepLimitNear is silent
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x70'
      - series: 'lockstep_limit_used_ratio{job="lockstep",instance="a",limit="role_tokens",warning="limit_near"}'
        values: '0.89x70'
      - series: 'lockstep_limit_used_ratio{job="lockstep",instance="a",limit="access_keys",warning="none"}'
        values: '1x70'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples: []
  - name: LockstepLimitReminder fires
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x70'
      - series: 'lockstep_limit_used_ratio{job="lockstep",instance="a",limit="aliases",warning="limit_reminder"}'
        values: '0.9x70'
      - series: 'lockstep_limit_used_ratio{job="lockstep",instance="a",limit="access_keys",warning="none"}'
        values: '1x70'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 61m
        exp_samples:
          - labels: '{alertname="LockstepLimitReminder"}'
            value: 1
    alert_rule_test:
      - alertname: LockstepLimitReminder
        eval_time: 61m
        exp_alerts:
          - exp_labels: {severity: warning, job: lockstep, limit: aliases}
            exp_annotations:
              summary: "The limit aliases is at least 90% used"
              description: "At the limit, no more can be added, but applications keep working."
              runbook: "Run 'lockstep doctor' to see which resource is near the limit and what to do (docs/reference/limits.md)."
  - name: LockstepLimitReminder is silent
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x70'
      - series: 'lockstep_limit_used_ratio{job="lockstep",instance="a",limit="aliases",warning="limit_reminder"}'
        values: '0.89x70'
      - series: 'lockstep_limit_used_ratio{job="lockstep",instance="a",limit="access_keys",warning="none"}'
        values: '1x70'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 61m
        exp_samples: []
  - name: LockstepMemoryLow fires
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_memory_used_bytes{job="lockstep",instance="a"}'
        values: '81e7x20'
      - series: 'lockstep_memory_limit_bytes{job="lockstep",instance="a"}'
        values: '1e9x20'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 16m
        exp_samples:
          - labels: '{alertname="LockstepMemoryLow"}'
            value: 1
    alert_rule_test:
      - alertname: LockstepMemoryLow
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, job: lockstep, instance: a}
            exp_annotations:
              summary: "Memory is low on a"
              description: "The node is using over 80% of its memory limit. At the limit it stores nothing new and serves few requests at a time."
              runbook: "Raise the memory limit of the container or systemd unit (docs/operations/README.md), or destroy secrets that are no longer needed."
  - name: LockstepMemoryLow is silent
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_memory_used_bytes{job="lockstep",instance="a"}'
        values: '79e7x20'
      - series: 'lockstep_memory_limit_bytes{job="lockstep",instance="a"}'
        values: '1e9x20'
      - series: 'lockstep_memory_used_bytes{job="lockstep",instance="b"}'
        values: '79e7x20'
      - series: 'lockstep_memory_limit_bytes{job="lockstep",instance="b"}'
        values: '0x20'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 16m
        exp_samples: []
  - name: LockstepMemoryShort fires
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_memory_shed_total{job="lockstep",instance="a"}'
        values: '0+1x10'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 5m
        exp_samples:
          - labels: '{alertname="LockstepMemoryShort"}'
            value: 1
    alert_rule_test:
      - alertname: LockstepMemoryShort
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, job: lockstep, instance: a}
            exp_annotations:
              summary: "a refuses requests for lack of memory"
              description: "Clients get 429 and can retry. Health, metrics, unsealing and revocations are still served."
              runbook: "If lockstep_memory_used_bytes stays near lockstep_memory_limit_bytes, raise the memory limit. Otherwise, use the audit log to find the client that sends large requests."
  - name: LockstepMemoryShort is silent
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_memory_shed_total{job="lockstep",instance="a"}'
        values: '7x10'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 5m
        exp_samples: []
  - name: LockstepDiskFull fires
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_disk_free_bytes{job="lockstep",instance="a",directory="data"}'
        values: '2e8x10'
      - series: 'lockstep_disk_size_bytes{job="lockstep",instance="a",directory="data"}'
        values: '1e9x10'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 2m
        exp_samples:
          - labels: '{alertname="LockstepDiskFull"}'
            value: 1
  - name: LockstepDiskFull is silent
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_disk_free_bytes{job="lockstep",instance="a",directory="data"}'
        values: '3e8x10'
      - series: 'lockstep_disk_size_bytes{job="lockstep",instance="a",directory="data"}'
        values: '1e9x10'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 2m
        exp_samples: []
  - name: LockstepLogTrouble fires
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_log_trouble{job="lockstep",instance="a"}'
        values: '1x10'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 1m
        exp_samples:
          - labels: '{alertname="LockstepLogTrouble"}'
            value: 1
  - name: LockstepLogTrouble is silent
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_log_trouble{job="lockstep",instance="a"}'
        values: '0x10'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 1m
        exp_samples: []
  - name: LockstepRotationOverdue fires
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_lag_seconds{job="lockstep",instance="a"}'
        values: '1x60'
      - series: 'lockstep_scheduler_overdue_seconds{job="lockstep",instance="a",event="RotateKey"}'
        values: '3601x60'
      - series: 'lockstep_scheduler_overdue_seconds{job="lockstep",instance="a",event="DeleteKey"}'
        values: '0x60'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 15m
        exp_samples:
          - labels: '{alertname="LockstepRotationOverdue"}'
            value: 1
    alert_rule_test:
      - alertname: LockstepRotationOverdue
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: lockstep}
            exp_annotations:
              summary: "Keys of lockstep are not rotated in time"
              description: "A rotation has been due for 1h 0m 1s."
              runbook: "Find the key and the error in the leader's log. Check that the cluster has a leader, that the leader can write audit records, and that its clock is synchronized with the voters (see LockstepClockOff)."
  # b is cut off.
  - name: LockstepRotationOverdue is silent
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_lag_seconds{job="lockstep",instance="a"}'
        values: '1x60'
      - series: 'lockstep_lag_seconds{job="lockstep",instance="b"}'
        values: '60x60'
      - series: 'lockstep_scheduler_overdue_seconds{job="lockstep",instance="b",event="RotateKey"}'
        values: '7200x60'
      - series: 'lockstep_scheduler_overdue_seconds{job="lockstep",instance="a",event="RotateKey"}'
        values: '3599x60'
      - series: 'lockstep_scheduler_overdue_seconds{job="lockstep",instance="a",event="DeleteKey"}'
        values: '0x60'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 15m
        exp_samples: []
  - name: LockstepDestructionOverdue fires
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_lag_seconds{job="lockstep",instance="a"}'
        values: '1x60'
      - series: 'lockstep_scheduler_overdue_seconds{job="lockstep",instance="a",event="RotateKey"}'
        values: '0x60'
      - series: 'lockstep_scheduler_overdue_seconds{job="lockstep",instance="a",event="DeleteKey"}'
        values: '3601x60'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 15m
        exp_samples:
          - labels: '{alertname="LockstepDestructionOverdue"}'
            value: 1
    alert_rule_test:
      - alertname: LockstepDestructionOverdue
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: lockstep, event: DeleteKey}
            exp_annotations:
              summary: "Keys or key material of lockstep are not destroyed in time"
              description: "DeleteKey has been due for 1h 0m 1s."
              runbook: "Find the key and the error in the leader's log. Check the voters and their clocks: nothing is destroyed until a majority of the voters agree that the scheduled time has passed."
  # b is cut off.
  - name: LockstepDestructionOverdue is silent
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_lag_seconds{job="lockstep",instance="a"}'
        values: '1x60'
      - series: 'lockstep_lag_seconds{job="lockstep",instance="b"}'
        values: '60x60'
      - series: 'lockstep_scheduler_overdue_seconds{job="lockstep",instance="b",event="DeleteKey"}'
        values: '7200x60'
      - series: 'lockstep_scheduler_overdue_seconds{job="lockstep",instance="a",event="RotateKey"}'
        values: '0x60'
      - series: 'lockstep_scheduler_overdue_seconds{job="lockstep",instance="a",event="DeleteKey"}'
        values: '3599x60'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 15m
        exp_samples: []
  - name: LockstepKeyPendingDeletionInUse fires
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_key_pending_deletion_last_request_timestamp_seconds{job="lockstep",instance="a",key_id="1234abcd-12ab-34cd-56ef-1234567890ab"}'
        values: '0x240'
      - series: 'lockstep_pending_deletion_requests_total{job="lockstep",instance="a"}'
        values: '0x20 1x240'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 59m
        exp_samples:
          - labels: '{alertname="LockstepKeyPendingDeletionInUse"}'
            value: 1
    alert_rule_test:
      - alertname: LockstepKeyPendingDeletionInUse
        eval_time: 59m
        exp_alerts:
          - exp_labels: {severity: warning, job: lockstep, key_id: 1234abcd-12ab-34cd-56ef-1234567890ab}
            exp_annotations:
              summary: "Key 1234abcd-12ab-34cd-56ef-1234567890ab is pending deletion but still in use"
              description: "An authorized request was refused within the last hour because the key is scheduled for deletion."
              runbook: "Run 'lockstep key last-usage KEY' and 'lockstep audit report KEY' to identify the callers. If the alert does not name a key, find it with 'lockstep audit search --error invalid_state'. Ask the person who scheduled the deletion, because it may be an erasure that must go ahead. To keep the key, run 'lockstep key cancel-deletion KEY' and then enable the key. Data encrypted with a deleted key cannot be recovered."
  # No key is named.
  - name: LockstepKeyPendingDeletionInUse fires
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_pending_deletion_requests_total{job="lockstep",instance="a"}'
        values: '0x20 1x240'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 59m
        exp_samples:
          - labels: '{alertname="LockstepKeyPendingDeletionInUse"}'
            value: 1
    alert_rule_test:
      - alertname: LockstepKeyPendingDeletionInUse
        eval_time: 59m
        exp_alerts:
          - exp_labels: {severity: warning, job: lockstep}
            exp_annotations:
              summary: "A key of lockstep is pending deletion but still in use"
              description: "An authorized request was refused within the last hour because the key is scheduled for deletion."
              runbook: "Run 'lockstep key last-usage KEY' and 'lockstep audit report KEY' to identify the callers. If the alert does not name a key, find it with 'lockstep audit search --error invalid_state'. Ask the person who scheduled the deletion, because it may be an erasure that must go ahead. To keep the key, run 'lockstep key cancel-deletion KEY' and then enable the key. Data encrypted with a deleted key cannot be recovered."
  - name: LockstepKeyPendingDeletionInUse is silent
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_key_pending_deletion_last_request_timestamp_seconds{job="lockstep",instance="a",key_id="1234abcd-12ab-34cd-56ef-1234567890ab"}'
        values: '0x250'
      - series: 'lockstep_pending_deletion_requests_total{job="lockstep",instance="a"}'
        values: '1x250'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 61m
        exp_samples: []
  # The deletion was cancelled.
  - name: LockstepKeyPendingDeletionInUse is silent
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_pending_deletion_requests_total{job="lockstep",instance="a"}'
        values: '0x20 1x240'
      - series: 'lockstep_keys{job="lockstep",instance="a",key_spec="RSA_2048",key_state="PendingDeletion"}'
        values: '1x20 _x240'
      - series: 'lockstep_keys{job="lockstep",instance="a",key_spec="RSA_2048",key_state="Disabled"}'
        values: '_x20 1x240'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 59m
        exp_samples: []
  - name: LockstepCertificateExpiring fires
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_certificate_not_after_timestamp_seconds{job="lockstep",instance="a",certificate="peer"}'
        values: '1728000x500'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 2h
        exp_samples:
          - labels: '{alertname="LockstepCertificateExpiring"}'
            value: 1
    alert_rule_test:
      - alertname: LockstepCertificateExpiring
        eval_time: 2h
        exp_alerts:
          - exp_labels: {severity: warning, job: lockstep, instance: a, certificate: peer}
            exp_annotations:
              summary: "The peer certificate of a expires in 19d 22h 0m 0s"
              description: "After the certificate expires, connections with clients (api), other nodes (peer) or syslog collectors (audit) fail."
              runbook: "Renew the certificate with the same private key, using 'lockstep cert renew' or your CA, and replace the certificate file. The node loads the new certificate within a minute. If it does not, check the node's log."
  - name: LockstepCertificateExpiring is silent
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_certificate_not_after_timestamp_seconds{job="lockstep",instance="a",certificate="peer"}'
        values: '2678400x500'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 2h
        exp_samples: []
  - name: LockstepCertificateExpiresSoon fires
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_certificate_not_after_timestamp_seconds{job="lockstep",instance="a",certificate="peer"}'
        values: '1123200x500'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 2h
        exp_samples:
          - labels: '{alertname="LockstepCertificateExpiring"}'
            value: 1
          - labels: '{alertname="LockstepCertificateExpiresSoon"}'
            value: 1
    alert_rule_test:
      - alertname: LockstepCertificateExpiresSoon
        eval_time: 2h
        exp_alerts:
          - exp_labels: {severity: warning, job: lockstep, instance: a, certificate: peer}
            exp_annotations:
              summary: "The peer certificate of a expires in 12d 22h 0m 0s"
              description: "After the certificate expires, connections with clients (api), other nodes (peer) or syslog collectors (audit) fail."
              runbook: "Renew the certificate with the same private key, using 'lockstep cert renew' or your CA, and replace the certificate file. The node loads the new certificate within a minute. If it does not, check the node's log."
  - name: LockstepCertificateExpiresSoon is silent
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_certificate_not_after_timestamp_seconds{job="lockstep",instance="a",certificate="peer"}'
        values: '1296000x500'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 2h
        exp_samples:
          - labels: '{alertname="LockstepCertificateExpiring"}'
            value: 1
  - name: LockstepCertificateExpiresNow fires
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_certificate_not_after_timestamp_seconds{job="lockstep",instance="a",certificate="peer"}'
        values: '172800x10'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 1m
        exp_samples:
          - labels: '{alertname="LockstepCertificateExpiresNow"}'
            value: 1
    alert_rule_test:
      - alertname: LockstepCertificateExpiresNow
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, job: lockstep, instance: a, certificate: peer}
            exp_annotations:
              summary: "The peer certificate of a expires in 1d 23h 59m 0s"
              description: "After the certificate expires, connections with clients (api), other nodes (peer) or syslog collectors (audit) fail."
              runbook: "Immediately renew the certificate with the same private key, using 'lockstep cert renew' or your CA, and replace the certificate file. The node loads the new certificate within a minute. If it does not, check the node's log."
  - name: LockstepCertificateExpiresNow is silent
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_certificate_not_after_timestamp_seconds{job="lockstep",instance="a",certificate="peer"}'
        values: '345600x10'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 1m
        exp_samples: []
  - name: LockstepErrorBudgetBurnsFast fires
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_requests_total{job="lockstep",instance="a",operation="Encrypt",door="rest",outcome="ok"}'
        values: '0+5900x80'
      - series: 'lockstep_requests_total{job="lockstep",instance="a",operation="Encrypt",door="rest",outcome="unavailable"}'
        values: '0+100x80'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 1h10m
        exp_samples:
          - labels: '{alertname="LockstepErrorBudgetBurnsFast"}'
            value: 1
          - labels: '{alertname="LockstepErrorBudgetBurnsSlowly"}'
            value: 1
    alert_rule_test:
      - alertname: LockstepErrorBudgetBurnsFast
        eval_time: 1h10m
        exp_alerts:
          - exp_labels: {severity: critical, job: lockstep}
            exp_annotations:
              summary: "lockstep fails 1.667% of its requests"
              description: "At this rate the monthly error budget is used up in two days."
              runbook: "Open the 'Lockstep operations' dashboard to find the failing operations and their outcomes. Then check the error codes in the audit log ('lockstep audit search --error CODE')."
  # The errors ended ten minutes ago: the long window has them still, the short one not. What callers do wrong does not count.
  - name: LockstepErrorBudgetBurnsFast is silent
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_requests_total{job="lockstep",instance="a",operation="Encrypt",door="rest",outcome="ok"}'
        values: '0+5900x80'
      - series: 'lockstep_requests_total{job="lockstep",instance="a",operation="Encrypt",door="rest",outcome="unavailable"}'
        values: '0+150x60 9000x20'
      - series: 'lockstep_requests_total{job="lockstep",instance="a",operation="Encrypt",door="rest",outcome="denied"}'
        values: '0+100x80'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 1h10m
        exp_samples:
          - labels: '{alertname="LockstepErrorBudgetBurnsSlowly"}'
            value: 1
  # Where little is asked a few failures are a large share.
  - name: LockstepErrorBudgetBurnsFast is silent
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_requests_total{job="lockstep",instance="a",operation="Encrypt",door="rest",outcome="ok"}'
        values: '0+1x80'
      - series: 'lockstep_requests_total{job="lockstep",instance="a",operation="Encrypt",door="rest",outcome="unavailable"}'
        values: '0x60 0+1x9 9x20'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 1h10m
        exp_samples: []
  - name: LockstepErrorBudgetBurnsSlowly fires
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_requests_total{job="lockstep",instance="a",operation="Encrypt",door="rest",outcome="ok"}'
        values: '0+5950x400'
      - series: 'lockstep_requests_total{job="lockstep",instance="a",operation="Encrypt",door="rest",outcome="unavailable"}'
        values: '0+50x400'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 6h30m
        exp_samples:
          - labels: '{alertname="LockstepErrorBudgetBurnsSlowly"}'
            value: 1
    alert_rule_test:
      - alertname: LockstepErrorBudgetBurnsSlowly
        eval_time: 6h30m
        exp_alerts:
          - exp_labels: {severity: warning, job: lockstep}
            exp_annotations:
              summary: "lockstep fails 0.8333% of its requests"
              description: "At this rate the monthly error budget is used up in five days."
              runbook: "Open the 'Lockstep operations' dashboard to find the failing operations and their outcomes. Then check the error codes in the audit log ('lockstep audit search --error CODE')."
  - name: LockstepErrorBudgetBurnsSlowly is silent
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_requests_total{job="lockstep",instance="a",operation="Encrypt",door="rest",outcome="ok"}'
        values: '0+5970x400'
      - series: 'lockstep_requests_total{job="lockstep",instance="a",operation="Encrypt",door="rest",outcome="unavailable"}'
        values: '0+60x360 21600x40'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 6h30m
        exp_samples: []
  # Likewise.
  - name: LockstepErrorBudgetBurnsSlowly is silent
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_requests_total{job="lockstep",instance="a",operation="Encrypt",door="rest",outcome="ok"}'
        values: '0+1x400'
      - series: 'lockstep_requests_total{job="lockstep",instance="a",operation="Encrypt",door="rest",outcome="unavailable"}'
        values: '0x60 0+1x9 9x100'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 1h25m
        exp_samples: []
  - name: LockstepRequestsRefused fires
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_queue_refused_total{job="lockstep",instance="a",queue="serving"}'
        values: '0+1x60'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 12m
        exp_samples:
          - labels: '{alertname="LockstepRequestsRefused"}'
            value: 1
  - name: LockstepRequestsRefused is silent
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_queue_refused_total{job="lockstep",instance="a",queue="serving"}'
        values: '5x60'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 12m
        exp_samples: []
  - name: LockstepSiteAway fires
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x61'
      - series: 'lockstep_site_away{job="lockstep",instance="a",site="b"}'
        values: '1x6'
      - series: 'lockstep_site_members{job="lockstep",instance="a",site="b"}'
        values: '3x6'
      - series: 'lockstep_site_behind_seconds{job="lockstep",instance="a",site="b"}'
        values: '300x6'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples:
          - labels: '{alertname="LockstepSiteAway"}'
            value: 1
  # A site that was left behind has alerts of its own.
  - name: LockstepSiteAway is silent
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x61'
      - series: 'lockstep_site_away{job="lockstep",instance="a",site="b"}'
        values: '1x6'
      - series: 'lockstep_site_members{job="lockstep",instance="a",site="b"}'
        values: '0x6'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples: []
  - name: LockstepSiteBehind fires
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x61'
      - series: 'lockstep_site_away{job="lockstep",instance="a",site="b"}'
        values: '0x6'
      - series: 'lockstep_site_behind_seconds{job="lockstep",instance="a",site="b"}'
        values: '31x6'
      - series: 'lockstep_site_behind_entries{job="lockstep",instance="a",site="b"}'
        values: '1x6'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples:
          - labels: '{alertname="LockstepSiteBehind"}'
            value: 1
  - name: LockstepSiteBehind fires
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x61'
      - series: 'lockstep_site_away{job="lockstep",instance="a",site="b"}'
        values: '0x6'
      - series: 'lockstep_site_behind_seconds{job="lockstep",instance="a",site="b"}'
        values: '1x6'
      - series: 'lockstep_site_behind_entries{job="lockstep",instance="a",site="b"}'
        values: '1001x6'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples:
          - labels: '{alertname="LockstepSiteBehind"}'
            value: 1
  - name: LockstepSiteBehind is silent
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x61'
      - series: 'lockstep_site_away{job="lockstep",instance="a",site="b"}'
        values: '0x6'
      - series: 'lockstep_site_behind_seconds{job="lockstep",instance="a",site="b"}'
        values: '30x6'
      - series: 'lockstep_site_behind_entries{job="lockstep",instance="a",site="b"}'
        values: '1000x6'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples: []
  - name: LockstepCutOff fires
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x61'
      - series: 'lockstep_cut_off{job="lockstep",instance="a"}'
        values: '1x2'
      - series: 'lockstep_sealed{job="lockstep",instance="a"}'
        values: '0x2'
      - series: 'lockstep_lease_remaining_seconds{job="lockstep",instance="a"}'
        values: '604000x2'
      - series: 'lockstep_revocation_bound_seconds{job="lockstep",instance="a"}'
        values: '604800x2'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 2m
        exp_samples:
          - labels: '{alertname="LockstepCutOff"}'
            value: 1
  - name: LockstepCutOff is silent
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x61'
      - series: 'lockstep_cut_off{job="lockstep",instance="a"}'
        values: '0x2'
      - series: 'lockstep_sealed{job="lockstep",instance="a"}'
        values: '0x2'
      - series: 'lockstep_lease_remaining_seconds{job="lockstep",instance="a"}'
        values: '604799x2'
      - series: 'lockstep_revocation_bound_seconds{job="lockstep",instance="a"}'
        values: '604800x2'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 2m
        exp_samples: []
  # Two of seven days are left, which wakes nobody.
  - name: LockstepSiteBoundNearEnd is silent
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x61'
      - series: 'lockstep_cut_off{job="lockstep",instance="a"}'
        values: '1x2'
      - series: 'lockstep_sealed{job="lockstep",instance="a"}'
        values: '0x2'
      - series: 'lockstep_lease_remaining_seconds{job="lockstep",instance="a"}'
        values: '172800x2'
      - series: 'lockstep_revocation_bound_seconds{job="lockstep",instance="a"}'
        values: '604800x2'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 2m
        exp_samples:
          - labels: '{alertname="LockstepCutOff"}'
            value: 1
  - name: LockstepSiteBoundNearEnd fires
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x61'
      - series: 'lockstep_cut_off{job="lockstep",instance="a"}'
        values: '1x2'
      - series: 'lockstep_sealed{job="lockstep",instance="a"}'
        values: '0x2'
      - series: 'lockstep_lease_remaining_seconds{job="lockstep",instance="a"}'
        values: '25x2'
      - series: 'lockstep_revocation_bound_seconds{job="lockstep",instance="a"}'
        values: '60x2'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 2m
        exp_samples:
          - labels: '{alertname="LockstepSiteBoundNearEnd"}'
            value: 1
          - labels: '{alertname="LockstepCutOff"}'
            value: 1
  - name: LockstepSiteBoundNearEnd fires
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x61'
      - series: 'lockstep_cut_off{job="lockstep",instance="a"}'
        values: '1x2'
      - series: 'lockstep_sealed{job="lockstep",instance="a"}'
        values: '0x2'
      - series: 'lockstep_lease_remaining_seconds{job="lockstep",instance="a"}'
        values: '7200x2'
      - series: 'lockstep_revocation_bound_seconds{job="lockstep",instance="a"}'
        values: '604800x2'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 2m
        exp_samples:
          - labels: '{alertname="LockstepSiteBoundNearEnd"}'
            value: 1
          - labels: '{alertname="LockstepCutOff"}'
            value: 1
    alert_rule_test:
      - alertname: LockstepSiteBoundNearEnd
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, job: lockstep, instance: a}
            exp_annotations:
              summary: "a is cut off, and stops serving requests in 2h 0m 0s"
              description: "Less than half of the site's revocation bound is left, and less than a day. The bound cannot be extended without a leader."
              runbook: "Repair the network link, or direct clients to another site. If the site with the voters is lost, make sure that it stays off, gather the key share holders and run 'lockstep operator site failover SITE --unseal'."
  # The site's bound has ended.
  - name: LockstepLeaseNearEnd fires
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x61'
      - series: 'lockstep_cut_off{job="lockstep",instance="a"}'
        values: '0x2'
      - series: 'lockstep_sealed{job="lockstep",instance="a"}'
        values: '0x2'
      - series: 'lockstep_lease_remaining_seconds{job="lockstep",instance="a"}'
        values: '0x2'
      - series: 'lockstep_revocation_bound_seconds{job="lockstep",instance="a"}'
        values: '604800x2'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 2m
        exp_samples:
          - labels: '{alertname="LockstepLeaseNearEnd"}'
            value: 1
  - name: LockstepSiteUnfenced fires
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x61'
      - series: 'lockstep_site_unfenced_nodes{job="lockstep",instance="a",site="b"}'
        values: '1x6'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples:
          - labels: '{alertname="LockstepSiteUnfenced"}'
            value: 1
  - name: LockstepSiteUnfenced is silent
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x61'
      - series: 'lockstep_site_unfenced_nodes{job="lockstep",instance="a",site="b"}'
        values: '0x6'
      - series: 'lockstep_site_left_behind_nodes{job="lockstep",instance="a",site="b"}'
        values: '3x6'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples: []
  - name: LockstepSiteLeftBehind fires
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x61'
      - series: 'lockstep_site_left_behind_nodes{job="lockstep",instance="a",site="b"}'
        values: '3x61'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 61m
        exp_samples:
          - labels: '{alertname="LockstepSiteLeftBehind"}'
            value: 1
  - name: LockstepSiteLeftBehind is silent
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x61'
      - series: 'lockstep_site_left_behind_nodes{job="lockstep",instance="a",site="b"}'
        values: '3x50 0x11'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 61m
        exp_samples: []
  - name: LockstepSiteUnmerged fires
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x61'
      - series: 'lockstep_site_unmerged_nodes{job="lockstep",instance="a",site="b"}'
        values: '3x61'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 61m
        exp_samples:
          - labels: '{alertname="LockstepSiteUnmerged"}'
            value: 1
  - name: LockstepSiteUnmerged is silent
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x61'
      - series: 'lockstep_site_unmerged_nodes{job="lockstep",instance="a",site="b"}'
        values: '3x50 0x11'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 61m
        exp_samples: []
  - name: LockstepOpenItems fires
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x61'
      - series: 'lockstep_open_items{job="lockstep",instance="a"}'
        values: '3x61'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 61m
        exp_samples:
          - labels: '{alertname="LockstepOpenItems"}'
            value: 1
  - name: LockstepOpenItems is silent
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x61'
      - series: 'lockstep_open_items{job="lockstep",instance="a"}'
        values: '3x50 0x11'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 61m
        exp_samples: []
  - name: LockstepStateNotCompared fires
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x61'
      - series: 'lockstep_uncompared_states{job="lockstep",instance="a"}'
        values: '3x61'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 61m
        exp_samples:
          - labels: '{alertname="LockstepStateNotCompared"}'
            value: 1
  - name: LockstepStateNotCompared is silent
    interval: 1m
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x61'
      - series: 'lockstep_uncompared_states{job="lockstep",instance="a"}'
        values: '3x50 0x11'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 61m
        exp_samples: []
  - name: LockstepKeyVersionsWait fires
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_key_versions_waiting{job="lockstep",instance="a"}'
        values: '2x120'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples:
          - labels: '{alertname="LockstepKeyVersionsWait"}'
            value: 1
  - name: LockstepKeyVersionsWait is silent
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_key_versions_waiting{job="lockstep",instance="a"}'
        values: '0x60 2x60'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples: []
  - name: LockstepKeyVersionUsedWithoutSite fires
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_key_versions_without_site_total{job="lockstep",instance="a"}'
        values: '0x60 1x60'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples:
          - labels: '{alertname="LockstepKeyVersionUsedWithoutSite"}'
            value: 1
  - name: LockstepKeyVersionUsedWithoutSite is silent
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_key_versions_without_site_total{job="lockstep",instance="a"}'
        values: '3x120'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples: []
  - name: LockstepKeyStoreUnhealthy fires
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x200'
      - series: 'lockstep_key_store_healthy{job="lockstep",instance="a",key_store="cks-1"}'
        values: '0x200'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples:
          - labels: '{alertname="LockstepKeyStoreUnhealthy"}'
            value: 1
    alert_rule_test:
      - alertname: LockstepKeyStoreUnhealthy
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, job: lockstep, instance: a, key_store: cks-1}
            exp_annotations:
              summary: "Key store cks-1 fails the health checks of a"
              description: "The store's keys probably cannot encrypt or decrypt at this node. Other keys are not affected."
              runbook: "Find the cause in the node's log. If only some nodes are affected, compare key_store_hosts, key_store_ca_file and the network routes across nodes."
  - name: LockstepKeyStoreUnhealthy is silent
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x200'
      - series: 'lockstep_key_store_healthy{job="lockstep",instance="a",key_store="cks-1"}'
        values: '1x200'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples: []
    alert_rule_test:
      - alertname: LockstepKeyStoreUnhealthy
        eval_time: 20m
        exp_alerts: []
  - name: LockstepKeyStoreErrors fires
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x200'
      - series: 'lockstep_key_store_requests_total{job="lockstep",instance="a",key_store="cks-1",outcome="ok"}'
        values: '0+90x200'
      - series: 'lockstep_key_store_requests_total{job="lockstep",instance="a",key_store="cks-1",outcome="timed_out"}'
        values: '0+10x200'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples:
          - labels: '{alertname="LockstepKeyStoreErrors"}'
            value: 1
    alert_rule_test:
      - alertname: LockstepKeyStoreErrors
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: lockstep, instance: a, key_store: cks-1}
            exp_annotations:
              summary: "Over 5% of the calls of a to key store cks-1 fail"
              description: "Callers of the store's keys get errors."
              runbook: "Check the outcome label of lockstep_key_store_requests_total for the cause. Run 'lockstep audit search --error custom_key_store_failed' to find the affected callers."
  - name: LockstepKeyStoreErrors is silent
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x200'
      - series: 'lockstep_key_store_requests_total{job="lockstep",instance="a",key_store="cks-1",outcome="ok"}'
        values: '0+90x200'
      - series: 'lockstep_key_store_requests_total{job="lockstep",instance="a",key_store="cks-1",outcome="invalid_ciphertext"}'
        values: '0+10x200'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples: []
    alert_rule_test:
      - alertname: LockstepKeyStoreErrors
        eval_time: 20m
        exp_alerts: []
  - name: LockstepKeyStoreSlow fires
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x200'
      - series: 'lockstep_key_store_request_duration_seconds_bucket{job="lockstep",instance="a",key_store="cks-1",operation="encrypt",le="0.25"}'
        values: '0+80x200'
      - series: 'lockstep_key_store_request_duration_seconds_bucket{job="lockstep",instance="a",key_store="cks-1",operation="encrypt",le="1.0"}'
        values: '0+100x200'
      - series: 'lockstep_key_store_request_duration_seconds_bucket{job="lockstep",instance="a",key_store="cks-1",operation="encrypt",le="+Inf"}'
        values: '0+100x200'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples:
          - labels: '{alertname="LockstepKeyStoreSlow"}'
            value: 1
    alert_rule_test:
      - alertname: LockstepKeyStoreSlow
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: lockstep, instance: a, key_store: cks-1}
            exp_annotations:
              summary: "A tenth of the calls of a to key store cks-1 take over 250 ms"
              description: "Calls time out after one second."
              runbook: "Check the load on the proxy and its key manager. Check the network between the node and the proxy."
  - name: LockstepKeyStoreSlow is silent
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x200'
      - series: 'lockstep_key_store_request_duration_seconds_bucket{job="lockstep",instance="a",key_store="cks-1",operation="encrypt",le="0.25"}'
        values: '0+95x200'
      - series: 'lockstep_key_store_request_duration_seconds_bucket{job="lockstep",instance="a",key_store="cks-1",operation="encrypt",le="1.0"}'
        values: '0+100x200'
      - series: 'lockstep_key_store_request_duration_seconds_bucket{job="lockstep",instance="a",key_store="cks-1",operation="encrypt",le="+Inf"}'
        values: '0+100x200'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples: []
    alert_rule_test:
      - alertname: LockstepKeyStoreSlow
        eval_time: 20m
        exp_alerts: []
  - name: LockstepKMIPClientExpiring fires
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x50'
      - series: 'lockstep_kmip_client_certificate_expiry_timestamp_seconds{job="lockstep",instance="a",account="1",client="db"}'
        values: '2505600x50'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 10m
        exp_samples:
          - labels: '{alertname="LockstepKMIPClientExpiring"}'
            value: 1
    alert_rule_test:
      - alertname: LockstepKMIPClientExpiring
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: lockstep, account: "1", client: db}
            exp_annotations:
              summary: "A certificate of the KMIP client db of account 1 has less than 30 days left"
              description: "After the certificate expires, the client cannot fetch its keys, and a database that needs them does not start."
              runbook: "Run 'lockstep kmip client renew NAME --out DIR'. Once the client uses the new files, run 'lockstep kmip client revoke NAME --keep CERTIFICATE'."
  - name: LockstepKMIPClientExpiring is silent
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x50'
      - series: 'lockstep_kmip_client_certificate_expiry_timestamp_seconds{job="lockstep",instance="a",account="1",client="db"}'
        values: '2678400x50'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 10m
        exp_samples: []
  - name: LockstepKMIPClientExpiresNow fires
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x50'
      - series: 'lockstep_kmip_client_certificate_expiry_timestamp_seconds{job="lockstep",instance="a",account="1",client="db"}'
        values: '172800x50'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 10m
        exp_samples:
          - labels: '{alertname="LockstepKMIPClientExpiring"}'
            value: 1
          - labels: '{alertname="LockstepKMIPClientExpiresNow"}'
            value: 1
    alert_rule_test:
      - alertname: LockstepKMIPClientExpiresNow
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: critical, job: lockstep, account: "1", client: db}
            exp_annotations:
              summary: "A certificate of the KMIP client db of account 1 has less than 3 days left"
              description: "After the certificate expires, the client cannot fetch its keys, and a database that needs them does not start."
              runbook: "Run 'lockstep kmip client renew NAME --out DIR'. Once the client uses the new files, run 'lockstep kmip client revoke NAME --keep CERTIFICATE'."
  - name: LockstepKMIPClientExpiresNow is silent
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x50'
      - series: 'lockstep_kmip_client_certificate_expiry_timestamp_seconds{job="lockstep",instance="a",account="1",client="db"}'
        values: '345600x50'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 10m
        exp_samples:
          - labels: '{alertname="LockstepKMIPClientExpiring"}'
            value: 1
  - name: LockstepKeyStoreCertificateExpiring fires
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x200'
      - series: 'lockstep_key_store_certificate_expiry_timestamp_seconds{job="lockstep",instance="a",key_store="cks-1"}'
        values: '1123200x200'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples:
          - labels: '{alertname="LockstepKeyStoreCertificateExpiring"}'
            value: 1
    alert_rule_test:
      - alertname: LockstepKeyStoreCertificateExpiring
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: lockstep, key_store: cks-1}
            exp_annotations:
              summary: "The certificate of the proxy of key store cks-1 expires within 14 days"
              description: "After the certificate expires, the store's keys cannot encrypt or decrypt."
              runbook: "Renew the proxy's certificate. If the CA changes, first add the new CA to key_store_ca_file and restart the nodes one at a time."
  - name: LockstepKeyStoreCertificateExpiring is silent
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x200'
      - series: 'lockstep_key_store_certificate_expiry_timestamp_seconds{job="lockstep",instance="a",key_store="cks-1"}'
        values: '1296000x200'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples: []
    alert_rule_test:
      - alertname: LockstepKeyStoreCertificateExpiring
        eval_time: 20m
        exp_alerts: []
  - name: LockstepKeyStoreCredentialOld fires
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x200'
      - series: 'lockstep_key_store_credential_timestamp_seconds{job="lockstep",instance="a",key_store="cks-1"}'
        values: '-31622400x200'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples:
          - labels: '{alertname="LockstepKeyStoreCredentialOld"}'
            value: 1
    alert_rule_test:
      - alertname: LockstepKeyStoreCredentialOld
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: lockstep, key_store: cks-1}
            exp_annotations:
              summary: "The credential of key store cks-1 is over a year old"
              description: "The credential still works. Rotate it to limit the risk of a leak."
              runbook: "Add a new credential to the proxy, and switch to it with 'lockstep custom-key-store update'. Then remove the old credential from the proxy."
  - name: LockstepKeyStoreCredentialOld is silent
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x200'
      - series: 'lockstep_key_store_credential_timestamp_seconds{job="lockstep",instance="a",key_store="cks-1"}'
        values: '-25920000x200'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples: []
    alert_rule_test:
      - alertname: LockstepKeyStoreCredentialOld
        eval_time: 20m
        exp_alerts: []
  - name: LockstepApprovalsWaiting fires
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_lag_seconds{job="lockstep",instance="a"}'
        values: '1x60'
      - series: 'lockstep_approvals_waiting{job="lockstep",instance="a",kind="request"}'
        values: '1x60'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 15m
        exp_samples:
          - labels: '{alertname="LockstepApprovalsWaiting"}'
            value: 1
  - name: LockstepApprovalsWaiting is silent
    interval: 15s
    input_series:
      - series: 'up{job="lockstep",instance="a"}'
        values: '1x2000'
      - series: 'lockstep_lag_seconds{job="lockstep",instance="a"}'
        values: '1x60'
      - series: 'lockstep_approvals_waiting{job="lockstep",instance="a",kind="request"}'
        values: '1x20 0x40'
      - series: 'lockstep_lag_seconds{job="lockstep",instance="b"}'
        values: '60x60'
      - series: 'lockstep_approvals_waiting{job="lockstep",instance="b",kind="request"}'
        values: '1x60'
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 15m
        exp_samples: []
