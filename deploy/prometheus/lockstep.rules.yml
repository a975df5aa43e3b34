# Alert rules for Lockstep. Use one Prometheus job per cluster, as in prometheus.yml.
#
# Severity "critical": requests are failing or will fail soon. Respond immediately.
# Severity "warning": investigate the same day.
# The runbook annotation gives the first steps to take. See docs/concepts.md for terminology.
groups:
  - name: lockstep-nodes
    rules:
      - alert: LockstepNodeDown
        expr: up{job=~"lockstep.*"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is not responding"
          description: "Prometheus has not been able to scrape {{ $labels.instance }} for 2 minutes."
          runbook: "Run 'lockstep operator status'. Check that the process is running and that the scrape address is correct. If the node is sealed after a restart, run 'lockstep operator unseal --cluster'."
      - alert: LockstepNotWatched
        expr: absent(up{job=~"lockstep.*"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus is not scraping any Lockstep node"
          description: "No target has a job whose name begins with lockstep, so nodes that are down or not scraped raise no alert."
          runbook: "Compare the job name and targets in your Prometheus configuration with deploy/prometheus/prometheus.yml."
      - alert: LockstepNodeNotWatched
        expr: max by (job) (lockstep_members and on (job, instance) lockstep_lag_seconds < 60) > count by (job) (up{job=~"lockstep.*"})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus does not scrape every member of {{ $labels.job }}"
          description: "The cluster has {{ $value }} members, but fewer scrape targets. Members that are not scraped raise no alerts."
          runbook: "Run 'lockstep operator members' and add the missing members to the scrape targets. If a member is permanently lost, remove it from the cluster (docs/operations/nodes.md, Replacing a node)."
      - alert: LockstepNodeSealed
        expr: lockstep_sealed == 1 and on (job, instance) lockstep_initialized == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is sealed"
          description: "The node has been sealed for 5 minutes. It cannot serve requests."
          runbook: "Check whether the node restarted, and search the audit log for NodeSealed and Seal events. Then run 'lockstep operator unseal --cluster'."
      - alert: LockstepNodeRestarting
        # Such a node misses many scrapes.
        expr: max_over_time(lockstep_health_warning{code="restarting"}[5m]) == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} keeps restarting"
          description: "Within an hour, the node has crashed or been killed at least 3 times, or has restarted at least 12 times."
          runbook: "Find out what stops the node before you unseal it again. Read its log, the kernel's log for a lack of memory, and the events of systemd or Kubernetes."
      - alert: LockstepClusterEmpty
        expr: max by (job) (lockstep_initialized) == 0
        for: 30m
        labels: {severity: critical}
        annotations:
          summary: "No node of {{ $labels.job }} is initialized"
          description: "Every node that responds has had an empty data directory for 30 minutes. The cluster cannot serve requests."
          runbook: "If this cluster has had keys, check that each node's data volume is mounted before you restore a backup, which lacks the newest keys. Then run 'lockstep doctor'."
      - alert: LockstepCannotUnseal
        expr: lockstep_auto_unseal_ready == 0 and on (job, instance) lockstep_sealed == 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} would stay sealed after a restart"
          description: "The auto_unseal provider is failing, or its key has not been added to the cluster. You can still unseal the node with key shares."
          runbook: "Run 'lockstep doctor' to find the cause, and check the node's log for details. Until auto-unseal works again, restart nodes only when key share holders are available."
      - alert: LockstepNoQuorum
        expr: max by (job) (lockstep_leader_known) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has no leader"
          description: "No reachable node has a leader. Writes fail, and cryptographic operations stop when the leases expire (lockstep_lease_remaining_seconds)."
          runbook: "Run 'lockstep operator status' to find the unreachable nodes. Start them or repair the network so that a majority of the voters can reach each other. If the site with the majority is lost, make sure that it stays off, and run 'lockstep operator site failover SITE --unseal'."
      - alert: LockstepQuorumAtRisk
        expr: max by (job) (lockstep_voters_healthy) < floor(max by (job) (lockstep_voters) / 2) + 2 and on (job) max by (job) (lockstep_voters) >= 3
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} will lose quorum if one more voter fails"
          description: "The leader is in contact with {{ $value }} healthy voters. If one more fails, writes stop."
          runbook: "Run 'lockstep operator members' to find the unhealthy voters. Repair or replace them (docs/operations/nodes.md, Replacing a node)."
      - alert: LockstepPeerUnreachable
        expr: lockstep_peer_reachable == 0 and on (job, peer) label_replace(lockstep_build_info, "peer", "$1", "node", "(.+)")
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot open new connections to {{ $labels.peer }}"
          description: "Both nodes are running. Open connections may still work, but the next restart or election can stop the cluster."
          runbook: "Do not stop or restart a node. Run 'lockstep doctor' for the address and the error, and repair the firewall, DNS or certificates."
      - alert: LockstepDataDirMissing
        expr: lockstep_data_dir_missing == 1
        labels: {severity: critical}
        annotations:
          summary: "The data directory of {{ $labels.instance }} was deleted, moved or replaced"
          description: "The node keeps serving from memory, but a restart would lose its data."
          runbook: "Do not stop or restart a node yet. Run 'lockstep operator snapshot save lockstep.backup', then follow docs/operations/recovery.md, A deleted data directory."
      - alert: LockstepWritesStalled
        expr: lockstep_health_warning{code="writes_stalled"} == 1
        labels: {severity: critical}
        annotations:
          summary: "The leader {{ $labels.instance }} commits no changes"
          description: "The voters answer heartbeats, but have stored none of the leader's entries for 40 s. Revocations fail too."
          runbook: "Run 'lockstep doctor', which says whether a restart is safe. Check the voters' disks, and the MTU of the network between the nodes."
      - alert: LockstepConnectionsAbandoned
        expr: lockstep_health_warning{code="connections_abandoned"} == 1
        labels: {severity: critical}
        annotations:
          summary: "Most clients of {{ $labels.instance }} give up before their TLS handshake"
          description: "The node gets more new connections than it can accept in time (lockstep_connections_abandoned_total)."
          runbook: "Give the node more CPU. Make clients reuse their connections, and spread them over the nodes with LOCKSTEP_SPREAD=all or a load balancer."
      - alert: LockstepVersionsDiffer
        expr: count by (job) (count by (job, version) (lockstep_build_info)) > 1
        for: 12h
        labels: {severity: warning}
        annotations:
          summary: "The nodes of {{ $labels.job }} run different versions"
          description: "An upgrade has been unfinished for 12 hours."
          runbook: "Finish the upgrade one node at a time, with the leader last (docs/deploy/upgrades.md)."
      - alert: LockstepLeaderUnstable
        expr: max by (job) (increase(lockstep_raft_leader_changes_total[15m])) > 5
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has frequent leader changes"
          description: "A node has seen about {{ $value | humanize }} leader changes in 15 minutes. Each pauses writes for about a second."
          runbook: "Check for slow disks (lockstep_log_append_duration_seconds), overloaded hosts and packet loss (lockstep_raft_last_contact_seconds). If latency between nodes is high, increase raft.heartbeat_timeout."
      - alert: LockstepLeaseNearEnd
        expr: lockstep_lease_remaining_seconds < 0.5 * lockstep_revocation_bound_seconds and on (job, instance) lockstep_sealed == 0 unless on (job, instance) lockstep_cut_off == 1
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} stops serving requests in {{ $value }} s"
          description: "The node has not renewed its lease for half of revocation_bound. When the lease expires, requests fail with no_lease."
          runbook: "Check that the cluster has a leader and that this node can reach it over the network (lockstep_raft_last_contact_seconds). No action is needed on the node itself."
      - alert: LockstepClockOff
        expr: lockstep_clock_synchronized == 0 and on (job, instance) lockstep_leader_known == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} disagrees with most voters"
          description: "The clock is more than 10 s from the voters' median, or its offset is unknown. As the leader, this node would not run scheduled tasks."
          runbook: "Either side may be wrong. Compare 'date -u' on every node with a clock that you trust, and fix time synchronization where it is wrong. The metric lockstep_clock_offset_seconds shows the clock offset."
      - alert: LockstepTimeAhead
        expr: max by (job) (lockstep_time_ahead_seconds) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The cluster time of {{ $labels.job }} is ahead of its clocks"
          description: "The clocks of most voters were ahead, or are behind now."
          runbook: "Fix time synchronization on all nodes. Then run 'lockstep operator snapshot release' to reset the cluster time. Add --hold-deletions if any nodes have not yet rejoined after a failover or recovery."
      - alert: LockstepDeletionsHeld
        expr: max by (job) (lockstep_deletions_held) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Key deletions in {{ $labels.job }} are held"
          description: "The cluster cannot confirm that the waiting periods have passed: it was restored, recovered, stopped or sealed, or its clocks jumped."
          runbook: "After a failover or recovery, first rejoin the nodes that were left behind. Check the clocks on all nodes. Run 'lockstep operator snapshot release --dry-run' to list the affected keys. Cancel any unwanted deletions, then repeat the command without --dry-run."
      - alert: LockstepStateDiffers
        expr: lockstep_quarantined == 1 or lockstep_digest_split == 1
        labels: {severity: critical}
        annotations:
          summary: "The state of {{ $labels.instance }} differs from the other nodes"
          description: "The node is quarantined, or the nodes' states differ and none has a majority, so writes fail."
          runbook: "If the node is quarantined, stop it, move its data directory to a safe place, and start the node again. After a failover, also run 'lockstep operator snapshot merge DIR' on the moved directory. If no state has a majority, keep every data directory, run 'lockstep operator fsck' on copies of them, and restore the cluster."
      - alert: LockstepRecordsUnreadable
        expr: lockstep_unreadable_records > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} records cannot be decrypted on {{ $labels.instance }}"
          description: "The data in these records is unavailable on the node."
          runbook: "Find the affected records in the node's log. If the other nodes can read these records, replace this node's data."
      - alert: LockstepResealingStands
        expr: lockstep_old_key_records > 0 and lockstep_old_key_records >= lockstep_old_key_records offset 1h
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} records are still encrypted with keys that a rekey has replaced"
          description: "No record has been re-encrypted for an hour, according to {{ $labels.instance }}. The old keys stay in use until all records are re-encrypted."
          runbook: "Search the leader's log for 'scheduled work failed' to find the error. Run 'lockstep operator rekey status' to see how many records remain."
  - name: lockstep-sites
    rules:
      - alert: LockstepSiteAway
        expr: max by (job, site) (lockstep_site_away) == 1 unless on (job, site) lockstep_site_members == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Site {{ $labels.site }} of {{ $labels.job }} is unreachable"
          description: "The leader cannot reach any node at the site. If the nodes are running, they serve requests until their leases expire, and revocations do not reach them."
          runbook: "Repair the network link or start the site's nodes. The site then catches up automatically. Do not remove its nodes. Run 'lockstep operator site status' to see how long the site can keep serving requests."
      - alert: LockstepSiteBehind
        expr: max by (job, site) (lockstep_site_behind_seconds > 30 or lockstep_site_behind_entries > 1000) unless on (job, site) lockstep_site_away == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Site {{ $labels.site }} of {{ $labels.job }} is behind"
          description: "The site is reachable, but over 30 seconds or 1,000 entries behind. A failover now would lose these changes."
          runbook: "Check the network link and the site's disks. Run 'lockstep operator site status' to see the replication lag."
      - alert: LockstepCutOff
        expr: lockstep_cut_off == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is cut off"
          description: "The node cannot reach a leader. It serves cryptographic requests from its local state until its lease expires, and rejects writes."
          runbook: "Do not restart the node, because it would lose its lease. If only the network link is down, wait for it to recover. If the site with the voters is lost, make sure that it stays off, and run 'lockstep operator site failover SITE --unseal'."
      - alert: LockstepSiteBoundNearEnd
        expr: lockstep_lease_remaining_seconds < clamp_max(0.5 * lockstep_revocation_bound_seconds, 86400) and on (job, instance) lockstep_cut_off == 1
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is cut off, and stops serving requests in {{ $value | humanizeDuration }}"
          description: "Less than half of the site's revocation bound is left, and less than a day. The bound cannot be extended without a leader."
          runbook: "Repair the network link, or direct clients to another site. If the site with the voters is lost, make sure that it stays off, gather the key share holders and run 'lockstep operator site failover SITE --unseal'."
      - alert: LockstepSiteUnfenced
        expr: max by (job, site) (lockstep_site_unfenced_nodes) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Site {{ $labels.site }} of {{ $labels.job }} may not know of the failover"
          description: "If the site's nodes are running, they may still serve requests and accept writes. Revocations do not reach them."
          runbook: "Run 'lockstep doctor' to list the affected nodes. Keep them stopped, or restore their network connection to the other nodes. Do not send client traffic to them, and do not delete their data directories."
      - alert: LockstepSiteLeftBehind
        expr: max by (job, site) (lockstep_site_left_behind_nodes) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Site {{ $labels.site }} of {{ $labels.job }} has nodes that a failover left behind"
          description: "These nodes receive no updates and cannot take over. They may have keys that the cluster lacks."
          runbook: "Start the nodes with their existing data directories. Run 'lockstep operator site rejoin SITE --unseal', or 'lockstep operator rejoin --unseal' if the cluster has no named sites."
      - alert: LockstepSiteUnmerged
        expr: max by (job, site) (lockstep_site_unmerged_nodes) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Site {{ $labels.site }} of {{ $labels.job }} may have changes that are not merged"
          description: "Acknowledged keys and revocations may exist only in the data directories that a failover left behind."
          runbook: "Run 'lockstep operator site rejoin SITE --unseal', or 'lockstep operator rejoin --unseal' if the cluster has no named sites. Until the rejoin is complete, keep the old data directories and the key shares that unseal them."
      - alert: LockstepOpenItems
        expr: max by (job) (lockstep_open_items) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has open items from a rejoin"
          description: "The cluster lacks acknowledged changes, which may include revocations and credentials."
          runbook: "Run 'lockstep operator open-item list'. Accept each item, repeat its change manually, or dismiss it."
      - alert: LockstepStateNotCompared
        expr: max by (job) (lockstep_uncompared_states) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} may lack changes after a merge below level 5"
          description: "The merge could not record open items. The nodes keep their former states for only 30 days."
          runbook: "Finish the upgrade, then repeat the rejoin or merge. Run 'lockstep doctor' to see the exact command."
  - name: lockstep-audit
    rules:
      - alert: LockstepAuditBlocked
        expr: lockstep_audit_blocked == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write its audit records"
          description: "Fewer sinks than audit.require are accepting records, so the node refuses all requests with audit_blocked."
          runbook: "Free disk space for the audit file, or repair the sinks for which lockstep_audit_sink_healthy is 0. The node then recovers automatically."
      - alert: LockstepAuditSinkUnhealthy
        expr: lockstep_audit_sink_healthy == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The audit sink {{ $labels.sink }} of {{ $labels.instance }} is not accepting records"
          description: "The other sinks have the records. If fewer sinks than audit.require are working, all requests are refused."
          runbook: "Find the error in the node's log. For a file sink, check the disk. For a syslog sink, check the server's address and certificate."
      - alert: LockstepAuditRecordsMissed
        expr: increase(lockstep_audit_missed_records_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The audit sink {{ $labels.sink }} of {{ $labels.instance }} has missed records"
          description: "This sink lacks records, which any other sinks may have; AuditRecordsMissed in the audit log identifies them."
          runbook: "Repair the sink. If you need a complete audit log at this destination, get the missing records from another sink."
      - alert: LockstepAuditFilesStuck
        expr: lockstep_audit_sink_trouble == 1 and on (job, instance, sink) lockstep_audit_sink_healthy == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Files of the audit sink {{ $labels.sink }} of {{ $labels.instance }} cannot be synced, rotated, compressed or removed"
          description: "Records are still being written. Files that cannot be rotated or removed grow until the disk is full, and then all requests are refused. A sink that failed to sync is not used to anchor the audit log."
          runbook: "Find the file and the error in the node's log. Check the disk and the directory permissions. The node retries rotation every minute and other file operations every hour. After a failed sync, repair the disk and then restart the node."
      - alert: LockstepAuditAnchorOld
        expr: lockstep_audit_anchor_age_seconds > 600 and on (job, instance) lockstep_sealed == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The audit log of {{ $labels.instance }} has not been anchored for {{ $value | humanizeDuration }}"
          description: "The cluster normally stores the audit log's latest hash every minute. 'lockstep audit verify' cannot detect the truncation of records written since then."
          runbook: "Check that the node is unsealed and that the cluster has a leader (see LockstepNoQuorum). Find the error in the node's log. Anchoring resumes automatically once the cause is fixed."
  - name: lockstep-storage
    rules:
      - alert: LockstepDiskLow
        expr: lockstep_disk_free_bytes < 1e9 or lockstep_disk_free_bytes / lockstep_disk_size_bytes < 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Disk space is low for the {{ $labels.directory }} directory of {{ $labels.instance }}"
          description: "Under 1 GB or a tenth of the file system is free. Below 64 MiB the node rejects writes; with a full audit disk it refuses all requests."
          runbook: "Free or add disk space. To limit the space that audit files use, set audit.retain and audit.retain_size."
      - alert: LockstepInodesLow
        expr: lockstep_disk_free_inodes / lockstep_disk_inodes < 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Inodes are low for the {{ $labels.directory }} directory of {{ $labels.instance }}"
          description: "Under a tenth of the inodes are free. Without free inodes, the node cannot write snapshots or rotate its audit log."
          runbook: "Delete files that are not the node's own from the file system, or enlarge it. 'du --inodes -x' finds them."
      - alert: LockstepDiskFills
        expr: lockstep_disk_remaining_seconds < 7 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The disk of the {{ $labels.directory }} directory of {{ $labels.instance }} will be full in {{ $value | humanizeDuration }}"
          description: "This estimate is based on the last 6 hours. Below 64 MiB the node rejects writes; with a full audit disk it refuses all requests."
          runbook: "Add disk space, or limit audit log retention with audit.retain and audit.retain_size. You can also have audit files deleted after they are archived (docs/operations/audit.md). Keep audit.compress enabled."
      - alert: LockstepDiskFull
        expr: lockstep_disk_free_bytes < 256e6
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Almost no space is left for the {{ $labels.directory }} directory of {{ $labels.instance }}"
          description: "Under 256 MB are free. Below 64 MiB the node rejects writes; with a full audit disk it refuses all requests."
          runbook: "Free or add disk space immediately. Never delete files in the data directory."
      - alert: LockstepAccountFull
        expr: max by (job, account, limit) (lockstep_account_used_ratio) >= 0.95
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Account {{ $labels.account }} is full or nearly so"
          description: "At limits.{{ $labels.limit }} the account cannot store new data. It can still use, revoke and delete existing resources."
          runbook: "If the nodes have enough memory, raise the limit on every node. Otherwise, ask the account owner to delete unused resources (docs/reference/limits.md)."
      - alert: LockstepLimitNear
        expr: max by (job, limit) (lockstep_limit_used_ratio{warning="limit_near"}) >= 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The limit {{ $labels.limit }} is at least 90% used"
          description: "At the limit, application requests fail."
          runbook: "Run 'lockstep doctor' to see which resource is near the limit and what to do (docs/reference/limits.md)."
      - alert: LockstepLimitReminder
        expr: max by (job, limit) (lockstep_limit_used_ratio{warning="limit_reminder"}) >= 0.9
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The limit {{ $labels.limit }} is at least 90% used"
          description: "At the limit, no more can be added, but applications keep working."
          runbook: "Run 'lockstep doctor' to see which resource is near the limit and what to do (docs/reference/limits.md)."
      - alert: LockstepMemoryLow
        expr: lockstep_memory_used_bytes / (lockstep_memory_limit_bytes > 0) > 0.8
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Memory is low on {{ $labels.instance }}"
          description: "The node is using over 80% of its memory limit. At the limit it stores nothing new and serves few requests at a time."
          runbook: "Raise the memory limit of the container or systemd unit (docs/operations/README.md), or destroy secrets that are no longer needed."
      - alert: LockstepMemoryShort
        expr: increase(lockstep_memory_shed_total[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses requests for lack of memory"
          description: "Clients get 429 and can retry. Health, metrics, unsealing and revocations are still served."
          runbook: "If lockstep_memory_used_bytes stays near lockstep_memory_limit_bytes, raise the memory limit. Otherwise, use the audit log to find the client that sends large requests."
      - alert: LockstepLogTrouble
        expr: lockstep_log_trouble == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write its Raft log"
          description: "A write failed or hangs, or too little space is free. The node does not participate in Raft, and serves cryptographic requests until its lease expires."
          runbook: "Check the disk and the node's log. After a write error, restart and unseal the node. No restart is needed after a stalled write or low disk space: the node recovers when the condition clears."
  - name: lockstep-backups
    rules:
      - alert: LockstepBackupOverdue
        expr: lockstep_backup_overdue_seconds > 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reports an overdue backup"
          description: "A backup was due {{ $value | humanizeDuration }} ago. If all disks are lost, changes since the last backup cannot be recovered."
          runbook: "Run 'lockstep status' to see why the last backup failed, and check the node's log for details. Unseal any sealed nodes, because they cannot create backups. Until scheduled backups work again, back up manually with 'lockstep operator snapshot save FILE'."
      - alert: LockstepNotBackedUp
        expr: count by (job) (lockstep_initialized == 1) unless count by (job) (lockstep_backup_overdue_seconds)
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: "No node of {{ $labels.job }} has a backup schedule"
          description: "Without a backup, losing all disks loses every key and all data that the keys encrypted."
          runbook: "Set backup.schedule and backup.to on every node (docs/operations/backups.md, Scheduled backups). If a monitored external job already runs 'lockstep operator snapshot save', remove this alert rule."
  - name: lockstep-keys
    rules:
      # Use only up-to-date nodes: a disconnected node does not see that a task has completed.
      - alert: LockstepRotationOverdue
        expr: max by (job) (lockstep_scheduler_overdue_seconds{event="RotateKey"} and on (job, instance) lockstep_lag_seconds < 60) > 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Keys of {{ $labels.job }} are not rotated in time"
          description: "A rotation has been due for {{ $value | humanizeDuration }}."
          runbook: "Find the key and the error in the leader's log. Check that the cluster has a leader, that the leader can write audit records, and that its clock is synchronized with the voters (see LockstepClockOff)."
      - alert: LockstepDestructionOverdue
        expr: max by (job, event) (lockstep_scheduler_overdue_seconds{event!="RotateKey"} and on (job, instance) lockstep_lag_seconds < 60) > 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Keys or key material of {{ $labels.job }} are not destroyed in time"
          description: "{{ $labels.event }} has been due for {{ $value | humanizeDuration }}."
          runbook: "Find the key and the error in the leader's log. Check the voters and their clocks: nothing is destroyed until a majority of the voters agree that the scheduled time has passed."
      - alert: LockstepApprovalsWaiting
        expr: max by (job, kind) (lockstep_approvals_waiting and on (job, instance) lockstep_lag_seconds < 60) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Irreversible changes in {{ $labels.job }} are waiting for approval"
          description: "There are unapproved changes of kind {{ $labels.kind }}. An unexpected one may indicate a stolen credential."
          runbook: "Run 'lockstep approval list'. Approve or reject each request. To keep a key, run 'lockstep key cancel-deletion KEY' and then enable the key."
      - alert: LockstepKeyPendingDeletionInUse
        # Alerts per key if per-key metrics exist. They are absent with metrics_keys: 0, and are reset when a node restarts.
        # If no key is pending deletion, the deletion was cancelled.
        expr: time() - max by (job, key_id) (lockstep_key_pending_deletion_last_request_timestamp_seconds) < 3600 or on (job) sum by (job) (increase(lockstep_pending_deletion_requests_total[55m])) > 0 unless on (job) (lockstep_keys unless on (job) lockstep_keys{key_state=~"Pending.*Deletion"})
        labels: {severity: warning}
        annotations:
          summary: "{{ if $labels.key_id }}Key {{ $labels.key_id }}{{ else }}A key of {{ $labels.job }}{{ end }} is pending deletion but still in use"
          description: "An authorized request was refused within the last hour because the key is scheduled for deletion."
          runbook: "Run 'lockstep key last-usage KEY' and 'lockstep audit report KEY' to identify the callers. If the alert does not name a key, find it with 'lockstep audit search --error invalid_state'. Ask the person who scheduled the deletion, because it may be an erasure that must go ahead. To keep the key, run 'lockstep key cancel-deletion KEY' and then enable the key. Data encrypted with a deleted key cannot be recovered."
      - alert: LockstepKeyMaterialExpiring
        expr: min by (job, key_id) (lockstep_key_material_expiry_timestamp_seconds) - time() < 7 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The imported material of key {{ $labels.key_id }} expires within 7 days"
          description: "The key stops working when its material expires."
          runbook: "If the key is still needed, import the same material again with a later expiry or none: 'lockstep key import KEY --material FILE'."
  - name: lockstep-certificates
    rules:
      - alert: LockstepCertificateNotLoaded
        expr: lockstep_health_warning{code="tls_reload"} == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not applied its changed TLS files"
          description: "The node still uses its previous certificate or CAs, and may not start with the new files."
          runbook: "Do not restart the node. Its log gives the reason. Correct the files, and check them with 'lockstep server --config FILE --check'."
      - alert: LockstepConfigInvalid
        expr: lockstep_health_warning{code="config_invalid"} == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} would not start with its configuration file"
          description: "The file has changed since the node started. The node keeps running with its previous settings."
          runbook: "Do not restart the node. Correct the file, and check it with 'lockstep server --config FILE --check'."
      - alert: LockstepCertificateExpiring
        expr: lockstep_certificate_not_after_timestamp_seconds - time() < 30 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "After the certificate expires, connections with clients (api), other nodes (peer) or syslog collectors (audit) fail."
          runbook: "Renew the certificate with the same private key, using 'lockstep cert renew' or your CA, and replace the certificate file. The node loads the new certificate within a minute. If it does not, check the node's log."
      - alert: LockstepCertificateExpiresSoon
        expr: lockstep_certificate_not_after_timestamp_seconds - time() < 14 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "After the certificate expires, connections with clients (api), other nodes (peer) or syslog collectors (audit) fail."
          runbook: "Renew the certificate with the same private key, using 'lockstep cert renew' or your CA, and replace the certificate file. The node loads the new certificate within a minute. If it does not, check the node's log."
      - alert: LockstepCertificateExpiresNow
        expr: lockstep_certificate_not_after_timestamp_seconds - time() < 3 * 86400
        labels: {severity: critical}
        annotations:
          summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "After the certificate expires, connections with clients (api), other nodes (peer) or syslog collectors (audit) fail."
          runbook: "Immediately renew the certificate with the same private key, using 'lockstep cert renew' or your CA, and replace the certificate file. The node loads the new certificate within a minute. If it does not, check the node's log."
      - alert: LockstepKMIPClientExpiring
        expr: min by (job, account, client) (lockstep_kmip_client_certificate_expiry_timestamp_seconds) - time() < 30 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A certificate of the KMIP client {{ $labels.client }} of account {{ $labels.account }} has less than 30 days left"
          description: "After the certificate expires, the client cannot fetch its keys, and a database that needs them does not start."
          runbook: "Run 'lockstep kmip client renew NAME --out DIR'. Once the client uses the new files, run 'lockstep kmip client revoke NAME --keep CERTIFICATE'."
      - alert: LockstepKMIPClientExpiresNow
        expr: min by (job, account, client) (lockstep_kmip_client_certificate_expiry_timestamp_seconds) - time() < 3 * 86400
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "A certificate of the KMIP client {{ $labels.client }} of account {{ $labels.account }} has less than 3 days left"
          description: "After the certificate expires, the client cannot fetch its keys, and a database that needs them does not start."
          runbook: "Run 'lockstep kmip client renew NAME --out DIR'. Once the client uses the new files, run 'lockstep kmip client revoke NAME --keep CERTIFICATE'."
  - name: lockstep-key-stores
    rules:
      - alert: LockstepKeyStoreUnhealthy
        expr: lockstep_key_store_healthy == 0
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "Key store {{ $labels.key_store }} fails the health checks of {{ $labels.instance }}"
          description: "The store's keys probably cannot encrypt or decrypt at this node. Other keys are not affected."
          runbook: "Find the cause in the node's log. If only some nodes are affected, compare key_store_hosts, key_store_ca_file and the network routes across nodes."
      - alert: LockstepKeyStoreErrors
        expr: sum by (job, instance, key_store) (rate(lockstep_key_store_requests_total{outcome!~"ok|invalid_ciphertext"}[5m])) > 0.05 * sum by (job, instance, key_store) (rate(lockstep_key_store_requests_total[5m]))
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Over 5% of the calls of {{ $labels.instance }} to key store {{ $labels.key_store }} fail"
          description: "Callers of the store's keys get errors."
          runbook: "Check the outcome label of lockstep_key_store_requests_total for the cause. Run 'lockstep audit search --error custom_key_store_failed' to find the affected callers."
      - alert: LockstepKeyStoreSlow
        expr: histogram_quantile(0.9, sum by (job, instance, key_store, le) (rate(lockstep_key_store_request_duration_seconds_bucket{operation!="health"}[5m]))) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A tenth of the calls of {{ $labels.instance }} to key store {{ $labels.key_store }} take over 250 ms"
          description: "Calls time out after one second."
          runbook: "Check the load on the proxy and its key manager. Check the network between the node and the proxy."
      - alert: LockstepKeyStoreCertificateExpiring
        expr: min by (job, key_store) (lockstep_key_store_certificate_expiry_timestamp_seconds) - time() < 14 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The certificate of the proxy of key store {{ $labels.key_store }} expires within 14 days"
          description: "After the certificate expires, the store's keys cannot encrypt or decrypt."
          runbook: "Renew the proxy's certificate. If the CA changes, first add the new CA to key_store_ca_file and restart the nodes one at a time."
      - alert: LockstepKeyStoreCredentialOld
        expr: time() - max by (job, key_store) (lockstep_key_store_credential_timestamp_seconds) > 365 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The credential of key store {{ $labels.key_store }} is over a year old"
          description: "The credential still works. Rotate it to limit the risk of a leak."
          runbook: "Add a new credential to the proxy, and switch to it with 'lockstep custom-key-store update'. Then remove the old credential from the proxy."
  - name: lockstep-requests
    # The objective is that 99.9% of requests over 30 days complete without a server error. Client errors do not count.
    # An alert fires when both a long and a short window consume the 0.1% error budget too quickly. The long window
    # also needs a minimum number of failures, so that one failure under low traffic does not raise an alert.
    rules:
      - record: job:lockstep_requests:rate5m
        expr: sum by (job) (rate(lockstep_requests_total[5m]))
      - record: job:lockstep_requests_failed:rate5m
        expr: sum by (job) (rate(lockstep_requests_total{outcome=~"internal|unavailable|outcome_unknown"}[5m]))
      - record: job:lockstep_requests:rate30m
        expr: sum by (job) (rate(lockstep_requests_total[30m]))
      - record: job:lockstep_requests_failed:rate30m
        expr: sum by (job) (rate(lockstep_requests_total{outcome=~"internal|unavailable|outcome_unknown"}[30m]))
      - record: job:lockstep_requests:rate1h
        expr: sum by (job) (rate(lockstep_requests_total[1h]))
      - record: job:lockstep_requests_failed:rate1h
        expr: sum by (job) (rate(lockstep_requests_total{outcome=~"internal|unavailable|outcome_unknown"}[1h]))
      - record: job:lockstep_requests:rate6h
        expr: sum by (job) (rate(lockstep_requests_total[6h]))
      - record: job:lockstep_requests_failed:rate6h
        expr: sum by (job) (rate(lockstep_requests_total{outcome=~"internal|unavailable|outcome_unknown"}[6h]))
      - alert: LockstepErrorBudgetBurnsFast
        expr: job:lockstep_requests_failed:rate1h / job:lockstep_requests:rate1h > 14.4 * 0.001 and job:lockstep_requests_failed:rate5m / job:lockstep_requests:rate5m > 14.4 * 0.001 and job:lockstep_requests_failed:rate1h * 3600 > 10
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} fails {{ $value | humanizePercentage }} of its requests"
          description: "At this rate the monthly error budget is used up in two days."
          runbook: "Open the 'Lockstep operations' dashboard to find the failing operations and their outcomes. Then check the error codes in the audit log ('lockstep audit search --error CODE')."
      - alert: LockstepErrorBudgetBurnsSlowly
        expr: job:lockstep_requests_failed:rate6h / job:lockstep_requests:rate6h > 6 * 0.001 and job:lockstep_requests_failed:rate30m / job:lockstep_requests:rate30m > 6 * 0.001 and job:lockstep_requests_failed:rate6h * 6 * 3600 > 30
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} fails {{ $value | humanizePercentage }} of its requests"
          description: "At this rate the monthly error budget is used up in five days."
          runbook: "Open the 'Lockstep operations' dashboard to find the failing operations and their outcomes. Then check the error codes in the audit log ('lockstep audit search --error CODE')."
      - alert: LockstepRequestsRefused
        expr: sum by (job, instance, queue) (rate(lockstep_queue_refused_total[5m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses requests: {{ $labels.queue }} is full"
          description: "The node is receiving more requests than it can handle. Excess requests fail with 429 or 503."
          runbook: "Distribute the load across the nodes, or raise limits.max_concurrent on nodes with spare CPU capacity (docs/reference/limits.md, Load)."
  - name: lockstep-key-versions
    rules:
      - alert: LockstepKeyVersionsWait
        expr: max by (job) (lockstep_key_versions_waiting) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Key versions of {{ $labels.job }} wait for a site"
          description: "Keys were rotated, but their previous versions are used for encryption until every site has the new ones."
          runbook: "Run 'lockstep operator site status' to find the site that is unreachable or lagging. Bring the site back online before site_away_after elapses (docs/operations/sites.md, Rotation with sites)."
      - alert: LockstepKeyVersionUsedWithoutSite
        expr: sum by (job) (increase(lockstep_key_versions_without_site_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} encrypts with key versions that a site may lack"
          description: "A site has been unreachable for site_away_after. Until it has caught up, it cannot decrypt the new ciphertexts of these keys, even after a failover."
          runbook: "Run 'lockstep audit search --event ActivateKeyMaterial' to list the affected keys. Bring the site back online, or save a backup and store it outside the leader's site (docs/operations/sites.md, Rotation with sites)."
