package status

import (
	"strings"

	"github.com/lockstep-kms/lockstep/internal/sitename"
)

// RejoinAdvice says what to do with the nodes that a failover left behind.
const RejoinAdvice = "start them with their data directories, and keep clients away from them. Once they are " +
	"connected, run '" + rejoinAnySite + " --unseal', which also applies their revocations to the cluster"

// rejoinAnySite stands for the right command in advice; see ForSite.
const rejoinAnySite = "lockstep operator site rejoin SITE"

// ForSite returns advice with the command that rejoins the given site.
func ForSite(advice, site string) string {
	return strings.ReplaceAll(advice, rejoinAnySite, sitename.Rejoin(site))
}

// SetProfile begins a command in advice. A caller that knows the profile's name replaces the last word.
const SetProfile = "lockstep profile set PROFILE"

// DiscardOverdue is the finding for a rekey that has not discarded the old keyring in time.
const DiscardOverdue = "the old keyring was not dropped within an hour, so the current shares may open backups that " +
	"contain it"

const renewKMIPClient = "find the certificate with 'lockstep kmip client list', and run 'lockstep kmip client renew " +
	"NAME --out DIR'. Once the client uses the new files: 'lockstep kmip client revoke NAME --keep CERTIFICATE'"

// Advice maps the name of each check to what an operator should do if the check finds a problem. The Reason in a node's
// health response is also used as a check name. A test verifies that every command in the advice exists.
var Advice = map[string]string{
	connectionsFull: "check that clients reuse their connections; the node's log names an address. For more " +
		"connections, raise the node's open-file and memory limits, and limits.max_connections if it is set",
	throttled: "find the caller with 'lockstep audit search --error throttled --since 10m'. If the principal is " +
		"Unknown, the node was too busy to authenticate it, so look at other calls from that address: 'lockstep " +
		"audit search --source ADDRESS'. For callers that are throttled because of wrong credentials: 'lockstep " +
		"audit search --error unauthenticated --since 10m'",
	OpenTrust: "restrict it with 'lockstep role trust {} FILE', then run 'lockstep role revoke-sessions {}'",

	diskNotice: "add disk space, or limit the audit log with audit.retain_size or audit.retain",
	certificateNotice: "renew it with 'lockstep cert renew FILE --ca DIR', or at the CA that issued it, and replace " +
		"the file. If it is a CA certificate, give it to the clients too",

	"unreachable": "start the node, or read its log. If its machine is lost, start a replacement with the same name " +
		"and an empty data directory. Then run 'lockstep operator unseal --cluster'. To continue without the node: " +
		"'lockstep operator remove NAME'",
	noPeers: "add the other nodes to peers, in this node's config.yaml and in its setup directory. This reminder " +
		"ends at the node's next restart",
	"wrong_host": "if this is the node's new address, run 'lockstep cert renew FILE --ca DIR --host {}' on its API " +
		"certificate (api.pem), and install the file. Update api_addr, peers and any listen address in each " +
		"node's configuration, and restart the nodes whose configuration changed",
	"unknown_ca": "the node is running, but its API certificate is from a CA that you do not trust. Check " +
		"LOCKSTEP_CACERT, or renew the certificate with the right CA: 'lockstep cert renew FILE --ca DIR'",
	"proxy": "add the nodes' hosts to NO_PROXY, so that this machine connects to them directly. If they are " +
		"reachable only through the proxy, check that it allows their ports, and that the nodes are running",
	"no_member": "this is not a member, and every member has responded. If you removed the node, stop it if it " +
		"still runs, and drop its address from your profile (or LOCKSTEP_ADDR): '" + SetProfile + " --addr {}'. " +
		"If you are adding the node, start it, and read its log",
	"sealed":    "submit the threshold number of key shares: 'lockstep operator unseal --cluster'",
	"told":      "follow the advice in the node's message; its log has the details",
	"behind":    "wait for the node to catch up; if it does not, check its disk and network",
	"leaders":   "try again in a moment: the previous leader has not yet learned of the election",
	"versions":  "finish the upgrade one node at a time, with the leader last",
	"addresses": "specify every node in --addr or LOCKSTEP_ADDR; 'lockstep operator members' lists them",
	"unheard": "find the node with 'lockstep operator members', then start it or restore its " +
		"network connection",
	"audit_sink": "repair the sink: the node refuses all requests while too few sinks accept records",
	"audit_missed": "this sink has a gap, which an AuditRecordsMissed record describes; look for the records in the " +
		"node's other sinks. This reminder ends when the node restarts",
	"audit_lost": "the node has no other sink, so it refused the requests that it could not record. An " +
		"AuditRecordsMissed record describes the gap. This reminder ends when the node restarts",
	"audit_files": "check the disk and the permissions of the audit directory; the log names the file",
	"audit_unreadable": "find the file name in the node's log, keep the file, and check it: " +
		"'lockstep audit verify FILE'",
	"space": "free up space, or set audit.retain or audit.retain_size: a node whose disk is full refuses " +
		"all requests",
	"certificate": "renew the certificate, even if it has expired, and replace the file: " +
		"'lockstep cert renew FILE --ca DIR'",
	UnapprovedRetention: "keep backups, and review 'lockstep approval list --exceptions'. If that lists no secret in " +
		"the mount, its account can keep every version with 'lockstep mount tune PATH --max-versions 0 " +
		"--drop-oldest=false'. A secret's 251st write then fails until you destroy versions, with approval",
	"approvals":  "run 'lockstep approval list'; approve or reject requests, and cancel unwanted deletions",
	"overdue":    "check the leader's log, and check that the nodes' clocks agree",
	"deletion":   "if the key is still needed: 'lockstep key cancel-deletion {}'",
	"unreadable": "keep every data directory, and look for the records in the node's log",

	"memory": "raise the memory limit of every node: MemoryMax=, --memory or GOMEMLIMIT",
	"account_full": "raise that setting on every node (above the minimum in the node's log, if it gives one), " +
		"or ask the account's owner to make room. If secrets fill the account, its owner can find the largest with " +
		"'lockstep secret list --sizes'",

	"region_missing": "add the regions that the node's log names to its regions setting, then restart and unseal it. " +
		"Use the same list on every node",

	"no_leader": "start or reconnect {}, and wait: a missing node may have the newest changes. Keep every data " +
		"directory. Only if most voters are off and will not return soon: 'lockstep operator failover --unseal'",
	"emptied": "{} started without data. Put the original data directories back if they still exist, and start any " +
		"stopped node. If the data is lost, keep all nodes running, and run 'lockstep operator failover --unseal'",
	"disconnected": "most voters are running, so wait a few seconds for an election. If none follows and no node " +
		"says why, check the network between them. If their addresses changed, update peers in each node's " +
		"configuration, and restart it",
	"needed": "check that the missing nodes are running, read their logs, and keep their data directories. If " +
		"their addresses changed, put the new ones in your profile or LOCKSTEP_ADDR. If they are lost, see " +
		"docs/operations/recovery.md",
	"unwell": "check that {} is running, and read its log",

	peerNetwork: "repair the firewall, DNS or certificates: every node must be able to open new connections to the " +
		"peer address of every other. Until then, do not stop or restart a node, because the cluster may be running " +
		"on connections that it cannot open again",
	dataDirMissing: "do not stop or restart a node yet, because memory may hold the only copy of the keys. First " +
		"take a backup: " + saveManually + ". Then see \"A deleted data directory\" in docs/operations/recovery.md",

	"cut_off": "restore the link or the other site; no other action is needed. Do not restart these nodes: a " +
		"restarted node does not serve until it reaches a leader",
	"site_no_leader": "if only the link is down, wait for it. If the voting site is lost, make sure that it stays " +
		"off, and let the surviving site take over: 'lockstep operator site failover SITE --unseal'",
	"site_leaders": "try again in a moment. If this persists, one site has taken over while the other still runs. " +
		"Query each leader separately: 'lockstep operator site status'. The site that took over lists the other " +
		"site's nodes as left behind: " + RejoinAdvice,
	"site_away": "revocations do not reach the site. Restore the link or its nodes. The site then catches up, " +
		"unless it has taken over in a failover. To rule that out, run 'lockstep doctor' with the addresses " +
		"of all sites",
	"site_behind": "check the link to site {} and its disks: a failover now would lose these changes",
	"unfenced": "keep clients away from these nodes, because revocations do not reach them. They stop serving once " +
		"the link is back. Run 'lockstep operator remove NAME' only if a machine is destroyed",
	"left_behind": RejoinAdvice + ". Key deletions are held until then, and until you release them. " +
		"If a machine is lost, start a replacement with the same name and an empty data directory instead",
	"superseded": "rejoin the nodes left behind: " + RejoinAdvice +
		". After a restore into empty nodes, stop {} instead, keep the data directories, and run " +
		"'lockstep operator snapshot merge DIR'",
	// The command names --addr, because the address in use may be that of the quarantined node.
	"quarantined": "if a failover left nodes behind, keep them running with their data directories. Once the link " +
		"is back, run '" + rejoinAnySite + " --addr URL --unseal', where URL is the address of a node that took " +
		"over. If this node took part in the failover, or there was none, follow the node's message",
	"directory_left_behind": "keep the directory until its changes are merged, because it may hold the only copy " +
		"of some keys. Follow the steps for a quarantined node in docs/operations/troubleshooting.md",
	"site_empty": "start the other nodes and restore the link to them. If another site has the cluster's keys, this " +
		"node then joins automatically: do not initialize a new cluster",
	"site_alone": "if another site has the cluster's keys, add its nodes to the peers setting at this site, and " +
		"start these nodes again with new data directories. If all disks were lost, restore a backup. Only if this " +
		"is a new cluster: 'lockstep operator init'",
	"unplaced":  "set site in each node's configuration; restart and unseal one node at a time",
	"switching": "wait; if this persists, look for nodes that are down or sealed: 'lockstep operator members'",

	"unmerged": "run '" + rejoinAnySite + " --unseal'. Until then, keep the old data directories of these nodes, " +
		"and the key shares that they had. For a disk that is lost permanently, add --give-up NAME",
	"replaced": "only if the old disks are permanently lost, run '" + rejoinAnySite + " --unseal --give-up NAME'. " +
		"Otherwise, merge each old data directory: 'lockstep operator snapshot merge DIR --repeat-revocations'",
	"open_items": "the cluster lacks these changes. Repeat each one manually, or run " +
		"'lockstep operator open-item accept ID' or 'lockstep operator open-item dismiss ID'",
	"not_compared": "do so within 30 days of the merge, to record the changes as open items. If you merged a " +
		"directory, run 'lockstep operator snapshot merge DIR --repeat-revocations' instead",
	"key_locked": "use the key shares to reset the key policy to the default: 'lockstep operator reset-key-policy KEY'",
	"key_locking": "before that date, set a key policy whose permission to change the policy does not expire: " +
		"'lockstep key policy put KEY FILE'",

	"shares": "ask the holders to verify their shares with 'lockstep operator unseal', which changes nothing on an " +
		"unsealed node. If enough shares remain to meet the threshold, 'lockstep operator rekey' replaces lost shares",
	"rekey": "ask the holders to run 'lockstep operator rekey prove'. To discard the new shares and keep the " +
		"current ones, run 'lockstep operator rekey cancel'",
	"discard_overdue": "once 'lockstep operator rekey status' shows no records to re-encrypt, replace the shares " +
		"again: 'lockstep operator rekey', then 'lockstep operator rekey finish --discard-old-keyring'. If records " +
		"remain, the leader's log says why",
	"discard_waiting": "'lockstep operator rekey status' shows what each node needs. Read the log of {} if this " +
		"persists. If a machine is lost, erase its disk and remove the node. A node that has rejoined since keeps a " +
		"saved state for 30 days",
	"config": "fix the reported problem, then run 'lockstep server --config FILE --check'",
	"audit_damage": "keep the file and any copies of its records in other sinks; to check it again: " +
		"'lockstep audit verify FILE'",

	"backup": "check the node's log and the backup destination (backup.to); meanwhile, back up manually: " +
		"'lockstep operator snapshot save FILE'",

	BackupAhead: "if a restore rehearsal wrote it, only move its backups elsewhere. If another site has taken " +
		"over, change nothing here, and rejoin this site there. Otherwise, a revert of the nodes, a failover or a " +
		"restore lost the changes, so repeat any recent revocation or rekey: retired key shares work again. The " +
		"backup is kept until you merge it completely: 'lockstep operator snapshot merge FILE'",
	"backup_none": "take one now, and store it on another machine: " + saveManually + ". This reminder ends with " +
		"the first scheduled backup, which needs backup.schedule and backup.to on every node",
	"backup_gone": "unless a job moved the file, check the destination (backup.to) and take a backup: " + saveManually,
	"backup_shares": "keep the old shares. If no new backup appears within a minute, check the node's log and take " +
		"one: " + saveManually,
	"backup_trouble": "the node's log names the files and the cause. If the destination (backup.to) has failed, " +
		"repair or mount it. Meanwhile: " + saveManually,
	"backup_retention": "allow the node to delete files in backup.to (in a bucket: s3:DeleteObject and " +
		"s3:DeleteObjectVersion). The reminder then ends with the next scheduled backup. To keep all backups " +
		"instead, set backup.retain to 0s on every node",

	"backup_held": "unless this is a rehearsal, review the keys that are pending deletion, then run " +
		"'lockstep operator snapshot release'. Add --hold-deletions if you still have nodes or backups to merge",
	"schedule_held": "review the keys that are pending deletion, and cancel each deletion that you no longer want: " +
		"'lockstep key cancel-deletion KEY'. Then run the command above",
	"backup_versions": "give the node's credentials s3:ListBucketVersions and s3:DeleteObjectVersion",
	"not_restored": "the backup destination (backup.to) already has backups, so " + checkVolumes + ". Only if the " +
		"disks are lost: 'lockstep operator snapshot restore FILE --unseal'. A new cluster needs its own backup.to",

	"unseal_fails": "check the node's log and its auto_unseal provider; you can still unseal the node with key shares",
	"unseal_cycle": "use a different auto_unseal provider for one of the two clusters, or keep the key shares " +
		"available for a power outage",
	"unseal_left": "'lockstep operator auto-unseal remove NAME'; docs/operations/key-shares.md explains what a " +
		"removed key can still decrypt",
	"unseal_key": "use the key shares to add the node's provider: 'lockstep operator auto-unseal add'",

	"unseal_stopped": "you can still unseal the node with key shares. The file auto-unseal.stopped in its data_dir " +
		"says what happened. Verify the PIN, then remove that file to allow one more attempt (docs/operations/hsm.md)",

	"not_initialized": "another node may have the cluster's data. Start all nodes in the peers setting, and list " +
		"them all in --addr: an empty node joins automatically. If all disks are lost, see docs/operations/recovery.md",
	"all_empty": checkVolumes + ". If these nodes lost their disks, do not initialize them: run " +
		"'lockstep operator snapshot restore FILE --unseal' (docs/operations/recovery.md). Only if this is a new " +
		"cluster: 'lockstep operator init'",
	"seal_config":   "keep every data directory; the node's log says what is wrong with the seal configuration",
	"no_lease":      "restore the missing nodes or the network: the node cannot reach a leader that has a quorum",
	"no_quorum":     "restore nodes or the network until a majority is up; an election takes about a second",
	"digest_split":  "keep every data directory, and check copies of them: 'lockstep doctor --data-dir DIR'",
	"clock":         "repair the machine's time synchronization",
	"audit_blocked": "free up space on the audit disk, or repair the failing sink; the node resumes automatically",
	"stopping":      "no action is needed if the node is being restarted",

	"voting_replica": "the node remains a voter while the quorum needs it: restore or add voters, or restart {} " +
		"without the replica setting",

	"key_store": "check the key store's proxy; the cause is in the node's log. For a store that failed to connect, " +
		"see 'lockstep custom-key-store list'",
	"key_store_off": "if the keys are needed, their owner must run 'lockstep custom-key-store connect STORE'",

	"kmip_client": renewKMIPClient,
	kmipNotice:    renewKMIPClient,

	"disk": "if the data disk is full, free up space. If the node does not recover within a minute, as after a " +
		"failed sync or another disk error, check the disk, then restart and unseal the node",

	twoClusters: "check the addresses. If a replaced node was initialized by mistake, keep clients away from it. " +
		"Keep a backup of it and its key shares if it has created keys, because they cannot be merged. Stop it, add " +
		"the other nodes to its peers setting, move the contents of its data_dir aside, and start it again",
	"own_cluster": "this empty node has formed a cluster of its own, and will not join the one that has the keys. Do " +
		"not initialize it. Stop it, add the other nodes to its peers setting, and move the contents of its data_dir " +
		"aside. Then start it, and run 'lockstep operator unseal --cluster'",
	"not_joined": "an empty node joins the existing cluster automatically, usually within 15 seconds. Then run " +
		"'lockstep operator unseal --cluster'. If it does not join, its log gives the reason",

	"no_vote": "to make the node a voter again: 'lockstep operator promote {}'",
	"joining": "wait: the node becomes a voter once it has caught up",
	"level":   "if you no longer need to roll back to the previous release: 'lockstep operator level hold --off'",
	"bearing": "restore the other nodes, or add nodes until there are three or five voters: " +
		"'lockstep operator allow NAME'. To make a standby a voter, run 'lockstep operator promote NAME'",
}

const checkVolumes = "first check that each node has its original data_dir, with its volume mounted: " +
	"a backup lacks the newest keys"
