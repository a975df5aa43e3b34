# Alerts of a Lockstep cluster. A job of Prometheus is one cluster, see prometheus.yml.
#
# severity critical: something is refused or will be soon, somebody should look now. warning: look today.
# The annotation runbook says what to do first; docs/concepts.md explains the words.
groups:
  - name: lockstep-nodes
    rules:
      - alert: LockstepNodeDown
        expr: up{job=~"lockstep.*"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: "Prometheus has not been able to scrape {{ $labels.instance }} for 2 minutes."
          runbook: "Look whether the process runs and the address is right ('lockstep operator status'). A node that was started is sealed: unseal it with 'lockstep operator unseal --cluster'."
      - alert: LockstepNotWatched
        expr: absent(up{job=~"lockstep.*"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus scrapes no Lockstep node"
          description: "No target has a job whose name begins with lockstep, so nodes that are down or not scraped raise no alert."
          runbook: "Compare the configuration of Prometheus with deploy/prometheus/prometheus.yml: the job's name and its targets."
      - alert: LockstepNodeNotWatched
        expr: max by (job) (lockstep_members and on (job, instance) lockstep_lag_seconds < 60) > count by (job) (up{job=~"lockstep.*"})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus does not scrape every member of {{ $labels.job }}"
          description: "The cluster has {{ $value }} members, and fewer of them are targets: nothing would be said of the others."
          runbook: "Add the members that 'lockstep operator members' shows to the targets, or remove those that are gone for good (docs/operations/nodes.md, Replacing a node)."
      - alert: LockstepNodeSealed
        expr: lockstep_sealed == 1 and on (job, instance) lockstep_initialized == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is sealed"
          description: "The node has been sealed for 5 minutes. It serves no cryptography."
          runbook: "Find out why (a restart, or NodeSealed and Seal in the audit trail). Unseal with 'lockstep operator unseal --cluster'."
      - alert: LockstepCannotUnseal
        expr: lockstep_auto_unseal_ready == 0 and on (job, instance) lockstep_sealed == 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} would stay sealed after a restart"
          description: "Its provider (auto_unseal) fails, or the cluster has no key of it. Key shares unseal the node all the same."
          runbook: "'lockstep doctor' says which it is, and the node's log has the details. Do not restart nodes without holders of key shares at hand until it is repaired."
      - alert: LockstepNoQuorum
        expr: max by (job) (lockstep_leader_known) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has no leader"
          description: "No node that answers knows of a leader. Changes are refused, and cryptography stops when the leases end (lockstep_lease_remaining_seconds)."
          runbook: "Bring nodes or the network between them back: a majority of the voters must reach each other. 'lockstep operator status' names those that do not answer. If a site with the majority is lost, begin with 'lockstep operator site failover SITE --drill'."
      - alert: LockstepQuorumAtRisk
        expr: max by (job) (lockstep_voters_healthy) < floor(max by (job) (lockstep_voters) / 2) + 2 and on (job) max by (job) (lockstep_voters) >= 3
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} loses its quorum with the next node"
          description: "The leader hears of {{ $value }} healthy voters. One more that fails and changes are refused."
          runbook: "Bring back the voters that 'lockstep operator members' shows as unhealthy, or replace them (docs/operations/nodes.md, Replacing a node)."
      - alert: LockstepLeaderUnstable
        expr: max by (job) (increase(lockstep_raft_leader_changes_total[15m])) > 5
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} changes its leader again and again"
          description: "A node has seen about {{ $value | humanize }} changes in 15 minutes. Each stops changes for about a second."
          runbook: "Look for a slow disk (lockstep_log_append_duration_seconds), a busy machine and a network that loses packets (lockstep_raft_last_contact_seconds). Far apart nodes want a longer raft.heartbeat_timeout."
      - alert: LockstepLeaseNearEnd
        expr: lockstep_lease_remaining_seconds < 0.5 * lockstep_revocation_bound_seconds and on (job, instance) lockstep_sealed == 0 unless on (job, instance) lockstep_cut_off == 1
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} stops serving cryptography in {{ $value }} s"
          description: "The node has not heard for half of revocation_bound that it is up to date. At 0 it refuses cryptography with no_lease."
          runbook: "There is no leader, or this node does not reach it: look at the network and at lockstep_raft_last_contact_seconds. Nothing has to be done on the node itself."
      - alert: LockstepClockOff
        expr: lockstep_clock_synchronized == 0 and on (job, instance) lockstep_leader_known == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} is off"
          description: "The clock is more than 10 s from the voters' median, or that is not known. As leader the node would do no scheduled work."
          runbook: "Repair time synchronization on the node; lockstep_clock_offset_seconds says by how much it is off."
      - alert: LockstepTimeAhead
        expr: max by (job) (lockstep_time_ahead_seconds) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The time of {{ $labels.job }} is ahead of its clocks"
          description: "The clocks of most voters were ahead, or are behind now."
          runbook: "Repair time synchronization on all nodes. Then 'lockstep operator snapshot release' sets the cluster's time back. Add --hold-deletions while nodes are left behind."
      - alert: LockstepDeletionsHeld
        expr: max by (job) (lockstep_deletions_held) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Deletions of keys in {{ $labels.job }} are held"
          description: "The cluster has not seen their waiting period pass: it was restored, recovered, off or sealed, or its clocks jumped."
          runbook: "After a failover or recovery, first rejoin the nodes left behind. Check the nodes' clocks. 'lockstep operator snapshot release --dry-run' lists the keys. Cancel the deletions that you do not want, then release."
      - alert: LockstepStateDiffers
        expr: lockstep_quarantined == 1 or lockstep_digest_split == 1
        labels: {severity: critical}
        annotations:
          summary: "The state of {{ $labels.instance }} differs from the others'"
          description: "The node is quarantined, or the nodes' states differ and none has a majority, so that nobody writes."
          runbook: "Quarantined: stop it, move its data directory away and keep it, start it; after a failover, also run 'lockstep operator snapshot merge DIR'. No majority: keep every data directory, run 'lockstep operator fsck' on copies, restore."
      - alert: LockstepRecordsUnreadable
        expr: lockstep_unreadable_records > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} records do not open on {{ $labels.instance }}"
          description: "What these records describe is unavailable on the node."
          runbook: "The node's log names the records. Compare with the other nodes: if they can read them, replace this node's data."
      - alert: LockstepResealingStands
        expr: lockstep_old_key_records > 0 and lockstep_old_key_records >= lockstep_old_key_records offset 1h
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} records stay sealed under keys that a rekey has replaced"
          description: "No record has been sealed anew for an hour, as {{ $labels.instance }} sees it. Old keys stay in use until all are."
          runbook: "The leader's log says why: look for 'sealing records anew'. 'lockstep operator rekey status' shows how many are left."
  - name: lockstep-sites
    rules:
      - alert: LockstepSiteAway
        expr: max by (job, site) (lockstep_site_away) == 1 unless on (job, site) lockstep_site_members == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Site {{ $labels.site }} of {{ $labels.job }} is away"
          description: "The leader hears none of its nodes. If they run, they serve until the bound of their site ends, and revocations do not reach them."
          runbook: "Bring the link or the nodes back; the site catches up by itself. Do not remove its nodes. 'lockstep operator site status' says how long it may serve."
      - alert: LockstepSiteBehind
        expr: max by (job, site) (lockstep_site_behind_seconds > 30 or lockstep_site_behind_entries > 1000) unless on (job, site) lockstep_site_away == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Site {{ $labels.site }} of {{ $labels.job }} is behind"
          description: "It is in contact, but over 30 seconds or 1,000 entries behind. A failover now would lack these changes."
          runbook: "Look at the link and at the site's disks. 'lockstep operator site status' says how far it is behind."
      - alert: LockstepCutOff
        expr: lockstep_cut_off == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is cut off"
          description: "The node hears no leader. It serves cryptography from the state that it has until its lease ends, and takes no changes."
          runbook: "Do not restart it: that ends its lease. If only the link is down, wait for it. If the site with the votes is lost, begin with 'lockstep operator site failover SITE --drill'."
      - alert: LockstepSiteBoundNearEnd
        expr: lockstep_lease_remaining_seconds < clamp_max(0.5 * lockstep_revocation_bound_seconds, 86400) and on (job, instance) lockstep_cut_off == 1
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is cut off, and stops serving cryptography in {{ $value | humanizeDuration }}"
          description: "Less than half of its site's bound is left, and less than a day. The bound cannot be extended without a leader."
          runbook: "Bring the link back, or send the clients to another site. If the site with the votes is lost, gather the share holders, and begin with 'lockstep operator site failover SITE --drill'."
      - alert: LockstepSiteUnfenced
        expr: max by (job, site) (lockstep_site_unfenced_nodes) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Site {{ $labels.site }} of {{ $labels.job }} may not know of the failover"
          description: "If its nodes run, they may serve and take changes of their own. Revocations do not bind there."
          runbook: "Keep these nodes off, or let them reach the others, and keep clients away. 'lockstep doctor' names them. Keep their data directories."
      - alert: LockstepSiteLeftBehind
        expr: max by (job, site) (lockstep_site_left_behind_nodes) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Site {{ $labels.site }} of {{ $labels.job }} has nodes that a failover left behind"
          description: "They get no changes and cannot take over. They may have keys that the cluster lacks."
          runbook: "Start them with their data directories, and run 'lockstep operator site rejoin SITE', or without named sites 'lockstep operator rejoin'. Then unseal them."
      - alert: LockstepSiteUnmerged
        expr: max by (job, site) (lockstep_site_unmerged_nodes) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Site {{ $labels.site }} of {{ $labels.job }} may have changes that are not merged"
          description: "Acknowledged keys and revocations may exist only in the data directories that a failover left behind."
          runbook: "Run 'lockstep operator site rejoin SITE', or without named sites 'lockstep operator rejoin'. Until then, keep those directories and the key shares that open them."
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
          runbook: "Finish the upgrade, then repeat the rejoin or merge. 'lockstep doctor' shows the command."
  - name: lockstep-audit
    rules:
      - alert: LockstepAuditBlocked
        expr: lockstep_audit_blocked == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write its audit records"
          description: "Fewer sinks than audit.require take records, so the node refuses everything with audit_blocked."
          runbook: "Free space for the audit file or repair the sinks that lockstep_audit_sink_healthy shows as 0. The node recovers by itself."
      - alert: LockstepAuditSinkUnhealthy
        expr: lockstep_audit_sink_healthy == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The audit sink {{ $labels.sink }} of {{ $labels.instance }} takes no records"
          description: "The other sinks have the records. When fewer than audit.require work, everything is refused."
          runbook: "Repair the sink: the disk of a file, the address and certificate of a syslog server. The node's log names the error."
      - alert: LockstepAuditRecordsMissed
        expr: increase(lockstep_audit_missed_records_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The audit sink {{ $labels.sink }} of {{ $labels.instance }} has not taken records"
          description: "Records are in the other sinks but not in this one; AuditRecordsMissed in the trail names them."
          runbook: "Repair the sink, and take the missing records from another one if it must be whole."
      - alert: LockstepAuditFilesStuck
        expr: lockstep_audit_sink_trouble == 1 and on (job, instance, sink) lockstep_audit_sink_healthy == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Files of the audit sink {{ $labels.sink }} of {{ $labels.instance }} cannot be synced, rotated, compressed or removed"
          description: "Records are taken. Files that cannot be rotated or removed grow until the disk is full, and then everything is refused; by a sink that failed to sync no head of the trail is anchored."
          runbook: "The node's log names the file and the error: look at the disk and at the permissions of the directory. Rotation is tried again every minute, the others every hour; after a failed sync restart the node once the disk is in order."
      - alert: LockstepAuditAnchorOld
        expr: lockstep_audit_anchor_age_seconds > 600 and on (job, instance) lockstep_sealed == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The audit trail of {{ $labels.instance }} has not been anchored for {{ $value | humanizeDuration }}"
          description: "Heads of the chain are kept in the cluster's state every minute. What is cut off the trail's end since the last one is not found by 'lockstep audit verify'."
          runbook: "Anchoring needs a leader and an unsealed node: look for LockstepNoQuorum, and for the error in the node's log. It catches up by itself."
  - name: lockstep-storage
    rules:
      - alert: LockstepDiskLow
        expr: lockstep_disk_free_bytes < 1e9 or lockstep_disk_free_bytes / lockstep_disk_size_bytes < 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Little space is left for the {{ $labels.directory }} directory of {{ $labels.instance }}"
          description: "Under 1 GB or a tenth of the file system is free. Below 64 MiB the node takes no changes; with a full audit disk it refuses everything."
          runbook: "Free or add space. Audit files: audit.retain and audit.retain_size bound what is kept."
      - alert: LockstepDiskFills
        expr: lockstep_disk_remaining_seconds < 7 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The disk of the {{ $labels.directory }} directory of {{ $labels.instance }} is full in {{ $value | humanizeDuration }}"
          description: "So it is at the pace of the last 6 hours. Below 64 MiB the node takes no changes; with a full audit disk it refuses everything."
          runbook: "Add space, or bound what is kept of the audit trail: audit.retain and audit.retain_size, or have files go once they are in an archive (docs/operations/audit.md). Leave audit.compress on."
      - alert: LockstepDiskFull
        expr: lockstep_disk_free_bytes < 256e6
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Almost no space is left for the {{ $labels.directory }} directory of {{ $labels.instance }}"
          description: "Under 256 MB are free. Below 64 MiB the node takes no changes; with a full audit disk it refuses everything."
          runbook: "Free or add space now. Never delete files in the data directory."
      - alert: LockstepAccountFull
        expr: max by (job, account, limit) (lockstep_account_used_ratio) >= 0.95
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Account {{ $labels.account }} is full or nearly so"
          description: "At limits.{{ $labels.limit }} it stores nothing new. It can still use, revoke and delete what it has."
          runbook: "Raise that setting on every node if their memory allows it, or ask the account's owner to make room (docs/reference/limits.md)."
      - alert: LockstepMemoryLow
        expr: lockstep_memory_used_bytes / (lockstep_memory_limit_bytes > 0) > 0.8
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Little memory is left on {{ $labels.instance }}"
          description: "Over four fifths of what the node may use are in use. At the limit it stores nothing new and serves few requests at a time."
          runbook: "Raise the memory limit of the container or unit (docs/operations/README.md), or destroy secrets that are not needed."
      - alert: LockstepMemoryShort
        expr: increase(lockstep_memory_shed_total[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses requests for lack of memory"
          description: "Clients get 429 and can retry. Health, metrics, unsealing and revocations are still served."
          runbook: "If lockstep_memory_used_bytes stays near lockstep_memory_limit_bytes, raise the memory limit. Otherwise find the sender of large requests in the audit trail."
      - alert: LockstepLogTrouble
        expr: lockstep_log_trouble == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write its Raft log"
          description: "A write failed or hangs, or too little space is free. The node takes no part in Raft and serves cryptography until its lease ends."
          runbook: "Look at the disk and at the node's log. After an error, restart the node and unseal it; a hang and low space pass by themselves."
  - name: lockstep-backups
    rules:
      - alert: LockstepBackupOverdue
        expr: lockstep_backup_overdue_seconds > 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} knows of no new backup"
          description: "By its schedule there should have been one {{ $value | humanizeDuration }} ago. What was changed since the last one is lost with the nodes' disks."
          runbook: "'lockstep status' says why the last one failed, and the node's log has the details. A sealed node makes none: unseal it. Until it is repaired: 'lockstep operator snapshot save FILE'."
      - alert: LockstepNotBackedUp
        expr: count by (job) (lockstep_initialized == 1) unless count by (job) (lockstep_backup_overdue_seconds)
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: "No node of {{ $labels.job }} makes backups by schedule"
          description: "When the nodes' disks are lost, every key is, and with the keys all that they have encrypted."
          runbook: "Set backup.schedule and backup.to on every node (docs/operations/backups.md, Scheduled backups). If something else runs 'lockstep operator snapshot save' and is watched, take this rule out."
  - name: lockstep-keys
    rules:
      # What is due is asked of nodes whose view is fresh only: one that is cut off does not see that it was done.
      - alert: LockstepRotationOverdue
        expr: max by (job) (lockstep_scheduler_overdue_seconds{event="RotateKey"} and on (job, instance) lockstep_lag_seconds < 60) > 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Keys of {{ $labels.job }} are not rotated in time"
          description: "A rotation has been due for {{ $value | humanizeDuration }}."
          runbook: "The leader's log names the key and the error. No rotation is done without a leader whose clock agrees with the voters' (LockstepClockOff) and that can audit."
      - alert: LockstepDestructionOverdue
        expr: max by (job, event) (lockstep_scheduler_overdue_seconds{event!="RotateKey"} and on (job, instance) lockstep_lag_seconds < 60) > 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Keys or key material of {{ $labels.job }} are not destroyed in time"
          description: "{{ $labels.event }} has been due for {{ $value | humanizeDuration }}."
          runbook: "The leader's log names the key and the error. Nothing is destroyed without a majority of voters whose clocks say that its time has come."
      - alert: LockstepKeyPendingDeletionInUse
        # By key as far as keys are named; a node names none with metrics_keys: 0, and forgets them when it is restarted. Where no key is to be
        # deleted any more, the deletion was cancelled.
        expr: time() - max by (job, key_id) (lockstep_key_pending_deletion_last_request_timestamp_seconds) < 3600 or on (job) sum by (job) (increase(lockstep_pending_deletion_requests_total[55m])) > 0 unless on (job) (lockstep_keys unless on (job) lockstep_keys{key_state=~"Pending.*Deletion"})
        labels: {severity: warning}
        annotations:
          summary: "{{ if $labels.key_id }}Key {{ $labels.key_id }}{{ else }}A key of {{ $labels.job }}{{ end }} is to be deleted and somebody needs it"
          description: "A caller who may use the key was refused within the last hour because it is scheduled for deletion."
          runbook: "'lockstep key last-usage KEY' and 'lockstep audit report KEY' say who; without a key here, 'lockstep audit search --error invalid_state' says which. If the key is needed: 'lockstep key cancel-deletion KEY', then enable it. After its deletion what it encrypted is lost."
  - name: lockstep-certificates
    rules:
      - alert: LockstepCertificateExpiring
        expr: lockstep_certificate_not_after_timestamp_seconds - time() < 30 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}"
          description: "Without a new one, from then on clients (api), the other nodes (peer) or syslog collectors (audit) do not talk to the node, nor it to them."
          runbook: "Renew it for the same key ('lockstep cert renew', or your CA) and put it in the place of the old one: the node uses it within a minute, or its log says why not."
      - alert: LockstepCertificateExpiresSoon
        expr: lockstep_certificate_not_after_timestamp_seconds - time() < 14 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}"
          description: "Without a new one, from then on clients (api), the other nodes (peer) or syslog collectors (audit) do not talk to the node, nor it to them."
          runbook: "Renew it for the same key ('lockstep cert renew', or your CA) and put it in the place of the old one: the node uses it within a minute, or its log says why not."
      - alert: LockstepCertificateExpiresNow
        expr: lockstep_certificate_not_after_timestamp_seconds - time() < 3 * 86400
        labels: {severity: critical}
        annotations:
          summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}"
          description: "Without a new one, from then on clients (api), the other nodes (peer) or syslog collectors (audit) do not talk to the node, nor it to them."
          runbook: "Renew it for the same key ('lockstep cert renew', or your CA) and put it in the place of the old one now: the node uses it within a minute, or its log says why not."
      - alert: LockstepKMIPClientExpiring
        expr: min by (job, account, client) (lockstep_kmip_client_certificate_expiry_timestamp_seconds) - time() < 30 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A certificate of the KMIP client {{ $labels.client }} of account {{ $labels.account }} has less than 30 days left"
          description: "From then on the client cannot fetch its keys, and a database that needs them does not start."
          runbook: "Run 'lockstep kmip client renew NAME --out DIR'. Once the client uses the new files, run 'lockstep kmip client revoke NAME --keep CERTIFICATE'."
      - alert: LockstepKMIPClientExpiresNow
        expr: min by (job, account, client) (lockstep_kmip_client_certificate_expiry_timestamp_seconds) - time() < 3 * 86400
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "A certificate of the KMIP client {{ $labels.client }} of account {{ $labels.account }} has less than 3 days left"
          description: "From then on the client cannot fetch its keys, and a database that needs them does not start."
          runbook: "Run 'lockstep kmip client renew NAME --out DIR'. Once the client uses the new files, run 'lockstep kmip client revoke NAME --keep CERTIFICATE'."
  - name: lockstep-key-stores
    rules:
      - alert: LockstepKeyStoreUnhealthy
        expr: lockstep_key_store_healthy == 0
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "Key store {{ $labels.key_store }} fails the health checks of {{ $labels.instance }}"
          description: "The store's keys probably neither encrypt nor decrypt at this node. Other keys are not affected."
          runbook: "The node's log has the cause. If only some nodes fail, compare their key_store_hosts, key_store_ca_file and routes."
      - alert: LockstepKeyStoreErrors
        expr: sum by (job, instance, key_store) (rate(lockstep_key_store_requests_total{outcome!~"ok|invalid_ciphertext"}[5m])) > 0.05 * sum by (job, instance, key_store) (rate(lockstep_key_store_requests_total[5m]))
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Over 5% of the calls of {{ $labels.instance }} to key store {{ $labels.key_store }} fail"
          description: "Callers of the store's keys get errors."
          runbook: "The label outcome of lockstep_key_store_requests_total says why, and 'lockstep audit search --error custom_key_store_failed' says for whom."
      - alert: LockstepKeyStoreSlow
        expr: histogram_quantile(0.9, sum by (job, instance, key_store, le) (rate(lockstep_key_store_request_duration_seconds_bucket{operation!="health"}[5m]))) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A tenth of the calls of {{ $labels.instance }} to key store {{ $labels.key_store }} take over 250 ms"
          description: "Calls fail when they take a second."
          runbook: "Check the load of the proxy and its key manager, and the network between the node and the proxy."
      - alert: LockstepKeyStoreCertificateExpiring
        expr: min by (job, key_store) (lockstep_key_store_certificate_expiry_timestamp_seconds) - time() < 14 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The certificate of the proxy of key store {{ $labels.key_store }} ends within 14 days"
          description: "From then on the store's keys neither encrypt nor decrypt."
          runbook: "Renew it at the proxy. If its CA changes, first add the new CA to key_store_ca_file and restart the nodes one at a time."
      - alert: LockstepKeyStoreCredentialOld
        expr: time() - max by (job, key_store) (lockstep_key_store_credential_timestamp_seconds) > 365 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The credential of key store {{ $labels.key_store }} is over a year old"
          description: "It goes on working, but has had a long time to leak."
          runbook: "Add a second credential at the proxy, give it to 'lockstep custom-key-store update', and then remove the first."
  - name: lockstep-requests
    # The objective is that 99.9 % of requests are not failed by the cluster itself, over 30 days. What callers do wrong does
    # not count. An alert is raised when a long and a short window both use up the 0.1 % too fast, and the long one has more than a
    # few failures: where little is asked, one is a large share.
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
          description: "At this rate a month's errors are used up in two days."
          runbook: "The dashboard 'Lockstep operations' says which operation and outcome; the audit trail says which error codes ('lockstep audit search --error CODE')."
      - alert: LockstepErrorBudgetBurnsSlowly
        expr: job:lockstep_requests_failed:rate6h / job:lockstep_requests:rate6h > 6 * 0.001 and job:lockstep_requests_failed:rate30m / job:lockstep_requests:rate30m > 6 * 0.001 and job:lockstep_requests_failed:rate6h * 6 * 3600 > 30
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} fails {{ $value | humanizePercentage }} of its requests"
          description: "At this rate a month's errors are used up in five days."
          runbook: "The dashboard 'Lockstep operations' says which operation and outcome; the audit trail says which error codes ('lockstep audit search --error CODE')."
      - alert: LockstepRequestsRefused
        expr: sum by (job, instance, queue) (rate(lockstep_queue_refused_total[5m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses requests: {{ $labels.queue }} is full"
          description: "More requests come than the node takes at a time; those beyond are answered 429 or 503."
          runbook: "Spread the load over the nodes, or raise limits.max_concurrent where processors are idle (docs/reference/limits.md, Load)."
  - name: lockstep-key-versions
    rules:
      - alert: LockstepKeyVersionsWait
        expr: max by (job) (lockstep_key_versions_waiting) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Key versions of {{ $labels.job }} wait for a site"
          description: "Keys were rotated, but their previous versions go on encrypting until every site has the new ones."
          runbook: "'lockstep operator site status' names the site that is away or behind. Bring it back before site_away_after has passed (docs/operations/sites.md, Rotation with sites)."
      - alert: LockstepKeyVersionUsedWithoutSite
        expr: sum by (job) (increase(lockstep_key_versions_without_site_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} encrypts with key versions that a site may lack"
          description: "A site has been away for site_away_after. Until it has caught up, it cannot decrypt the new ciphertexts of these keys, even after a failover."
          runbook: "'lockstep audit search --event ActivateKeyMaterial' lists the keys. Bring the site back, or save a backup and keep it away from the leading site (docs/operations/sites.md, Rotation with sites)."
