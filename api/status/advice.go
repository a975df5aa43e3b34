package status

import (
	"strings"

	"github.com/lockstep-kms/lockstep/internal/sitename"
)

// RejoinAdvice says what to do with the nodes that a failover left behind.
const RejoinAdvice = "keep them running with their data directories. Once the link is back, run " +
	"'" + rejoinAnySite + "', which also repeats their revocations, and unseal them"

// rejoinAnySite stands for the right command in advice; see ForSite.
const rejoinAnySite = "lockstep operator site rejoin SITE"

// ForSite returns advice with the command that rejoins the given site.
func ForSite(advice, site string) string {
	return strings.ReplaceAll(advice, rejoinAnySite, sitename.Rejoin(site))
}

// Advice maps the name of each check to what an operator should do if the check finds a problem. The Reason in a node's
// health response is also used as a check name. A test verifies that every command in the advice exists.
var Advice = map[string]string{
	"unreachable":      "look whether the node runs and what its log says; if its machine is gone for good: 'lockstep operator remove NAME'",
	"sealed":           "give a threshold of the key shares: 'lockstep operator unseal --cluster'",
	"told":             "do what the node says; its log has the details",
	"behind":           "give it time; if that does not help, look at its disk and its network",
	"leaders":          "ask again in a moment: one of them has not noticed yet that another was elected",
	"versions":         "finish the upgrade: one node after the other, the leader last",
	"addresses":        "name every node in --addr or LOCKSTEP_ADDR; 'lockstep operator members' lists them",
	"unheard":          "'lockstep operator members' says which node it is; start it, or bring its network back",
	"audit_sink":       "repair the sink: while too few take records, the node answers nothing",
	"audit_missed":     "its copy of the trail has a gap; the other sinks have the records",
	"audit_files":      "look at the disk and the permissions of the audit directory; the log names the file",
	"audit_unreadable": "the log of such a node names the file; keep it, and look what is damaged: 'lockstep audit verify FILE'",
	"space":            "free space, or set audit.retain or audit.retain_size: a node whose disk is full answers nothing",
	"certificate":      "renew it, also if it has expired, and replace the file: 'lockstep cert renew FILE --ca DIR'",
	"overdue":          "look at the leader's log, and whether the nodes' clocks agree",
	"deletion":         "if the key is still needed: 'lockstep key cancel-deletion {}'",
	"unreadable":       "keep every data directory, and look for the records in the node's log",

	"memory": "raise the memory limit of every node: MemoryMax=, --memory or GOMEMLIMIT",
	"account_full": "raise that setting on every node (above the minimum in the node's log, if it gives one), " +
		"or ask the account's owner to make room",

	"no_leader": "bring the missing nodes or the network back. If most voters stay down, keep the others " +
		"running, keep every data directory, and follow docs/operations/recovery.md, beginning with " +
		"'lockstep operator failover --drill'",
	"needed": "look whether the missing nodes run and what their logs say, and keep their data directories",
	"unwell": "look whether {} runs and what its log says",

	"cut_off": "bring the link or the other site back; nothing else needs doing then. Do not restart these nodes: " +
		"a restarted node does not serve until it hears a leader",
	"site_no_leader": "if only the link is down, wait for it. If the site with the votes is lost, make sure that it " +
		"stays off, and let the surviving site take over; begin with 'lockstep operator site failover SITE --drill'",
	"site_leaders": "ask again in a moment. If it lasts, one site has taken over while the other still runs. " +
		"Ask each leader alone: 'lockstep operator site status'. The one that took over lists the other's nodes as " +
		"left behind: " + RejoinAdvice,
	"site_away": "revocations do not reach it. Bring the link or its nodes back, and it catches up, unless it has " +
		"taken over meanwhile: to rule that out, run 'lockstep doctor' with the addresses of all sites",
	"site_behind": "look at the link to site {} and at its disks: a failover now would lack these changes",
	"unfenced": "keep clients away from these nodes, because revocations do not bind there. They stop serving once " +
		"the link is back. Only for a machine that is destroyed: 'lockstep operator remove NAME'",
	"left_behind": RejoinAdvice,
	"superseded": "keep clients away from the nodes left behind, but " + RejoinAdvice +
		". After a restore into empty nodes, stop {} instead, keep the data directories, and run " +
		"'lockstep operator snapshot merge DIR'",
	"quarantined": "if a failover left nodes behind, " + RejoinAdvice + ". Otherwise do what the node says",
	"site_empty": "bring up the other nodes and the link to them. If another site has the cluster's keys, this node " +
		"then joins by itself: do not make new ones",
	"site_alone": "if another site has the cluster's keys, add its nodes to the setting peers here, and start these " +
		"nodes again with new data directories. Only if this is a new cluster: 'lockstep operator init'",
	"unplaced":  "give each node the setting site; restart and unseal one at a time",
	"switching": "wait; if it lasts, look for nodes that are down or sealed: 'lockstep operator members'",

	"unmerged": "run '" + rejoinAnySite + "'. Until then, keep the old data directories of these nodes, " +
		"and the key shares that they had. For a disk that is lost permanently, add --give-up NAME",
	"open_items": "the cluster lacks these changes. Repeat each one manually, or run " +
		"'lockstep operator open-item accept ID' or 'lockstep operator open-item dismiss ID'",
	"not_compared": "do so within 30 days of the merge, to record the changes as open items. If you merged a " +
		"directory, run 'lockstep operator snapshot merge DIR --repeat-revocations' instead",
	"key_locked": "with a threshold of the key shares, give the key its default policy: " +
		"'lockstep operator reset-key-policy KEY'",
	"key_locking": "while that is still possible, give the key a policy that lets somebody change it at any date: " +
		"'lockstep key policy put KEY FILE'",

	"shares": "ask the holders whether they have their shares: 'lockstep operator unseal' says of a share whether it is right, and changes nothing on a node that is unsealed. " +
		"While a threshold is there, 'lockstep operator rekey' replaces those that are lost",
	"rekey":        "have the holders prove their shares: 'lockstep operator rekey prove'; or drop the new shares, and the present ones stay valid: 'lockstep operator rekey cancel'",
	"config":       "mend what it names: 'lockstep server --config FILE --check' looks again",
	"audit_damage": "keep the file, and copies of its records that went to other sinks; to look again: 'lockstep audit verify FILE'",

	"backup": "look at the node's log, and at where its backups go (backup.to); until then: 'lockstep operator snapshot save FILE'",

	"backup_held": "unless this is a rehearsal, review the keys that are pending deletion, then run " +
		"'lockstep operator snapshot release'. Add --hold-deletions if you still have nodes or backups to merge",
	"backup_versions": "give the node's credentials s3:ListBucketVersions and s3:DeleteObjectVersion",
	"not_restored": "backup.to has backups. To get their keys back: 'lockstep operator snapshot restore FILE'. " +
		"A new cluster needs a backup.to of its own",

	"unseal_fails": "key shares unseal it at any time; look at the node's log, and at the provider that its configuration names (auto_unseal)",
	"unseal_cycle": "have something else unseal one of the two clusters (auto_unseal), or keep the key shares at hand for a power cut",
	"unseal_left": "'lockstep operator auto-unseal remove NAME'; " +
		"docs/operations/key-shares.md says what the key still opens then",
	"unseal_key": "with a threshold of the key shares, at that node: 'lockstep operator auto-unseal add'",

	"unseal_stopped": "key shares unseal it at any time. The file auto-unseal.stopped in its data_dir says what " +
		"happened. Make sure of the PIN, then remove that file, which allows one more try (docs/operations/hsm.md)",

	"not_initialized": "make the cluster's keys: 'lockstep operator init'",
	"seal_config":     "keep every data directory; the node's log says what is wrong with the seal configuration",
	"no_lease":        "bring nodes or the network back: the node does not hear of a leader with a majority",
	"no_quorum":       "bring nodes or the network back until a majority is up; an election takes about a second",
	"digest_split":    "keep every data directory, and check copies of them: 'lockstep doctor --data-dir DIR'",
	"disk":            "look at the disk; after an error restart the node",
	"clock":           "repair the machine's time synchronization",
	"audit_blocked":   "free space on the audit disk or repair it; the node goes on by itself",
	"stopping":        "nothing, if somebody restarts it",

	"voting_replica": "it keeps its vote while the majority needs it: bring voters back or add some; or restart {} without the setting replica",

	"key_store": "look at its proxy; the cause is in the node's log. For a store that failed to connect, it is in " +
		"'lockstep custom-key-store list'",
	"key_store_off": "if the keys are needed, their account runs 'lockstep custom-key-store connect STORE'",

	"kmip_client": "find it with 'lockstep kmip client list', and run 'lockstep kmip client renew NAME --out DIR'. " +
		"Once the client uses the new files: 'lockstep kmip client revoke NAME --keep CERTIFICATE'",

	"not_joined": "the node has not joined the cluster of the others yet; it says why, and so does its log",

	"no_vote": "if the node is to count again: 'lockstep operator promote {}'",
	"joining": "wait: it has a vote once it has caught up",
	"level":   "if nobody wants to go back to the release before any more: 'lockstep operator level hold --off'",
	"bearing": "bring the others back, or add nodes until three or five vote: 'lockstep operator allow NAME'. " +
		"A standby gets a vote with 'lockstep operator promote NAME'",
}
