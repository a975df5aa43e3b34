package status

import "github.com/lockstep-kms/lockstep/internal/phrase"

// This file lists everything that can go wrong: each kind's severity, check, text and advice. To report a new problem,
// add a row, name its values with taking if it has several, and pass it to Report.Warn. A test verifies that every
// command in the advice exists.

const (
	followMessage = "follow the advice in the node's message; its log has the details"
	saveManually  = "'lockstep operator snapshot save lockstep.backup'"
	checkVolumes  = "first check that each node has its original data_dir, with its volume mounted: " +
		"a backup lacks the newest keys"
	findStall = "Check the voters' logs and disks, and that large packets pass between the nodes: compare the MTU of " +
		"every link. Writes resume automatically"
	rejoinThem = "start them with their data directories, and keep clients away from them. Once they are " +
		"connected, run '{rejoin} --unseal', which also applies their revocations to the cluster"
)

// reason returns the kind for a reason in a health response. Its text keeps the code, for scripts.
func reason(code, meaning, advice string) *Kind {
	return kind(Problem, code, "{node}: "+code, advice).plainly("{node}: "+meaning, "")
}

// Nodes that do not respond.
var (
	unreachable = kind(Problem, "unreachable", "{node} is not responding: {error}",
		"start the node, or read its log. If its machine is lost, start a replacement with the same name and an empty "+
			"data directory. Then run 'lockstep operator unseal --cluster'. To continue without the node: 'lockstep "+
			"operator remove NAME'").
		plainly("{node}: not responding: {error}", "").taking("node error")
	memberUnreachable = unreachable.advising("start {member}, or read its log. If its machine is lost, start a " +
		"replacement with the same name and an empty data directory. Then run 'lockstep operator unseal --cluster'. " +
		"To continue without {member}: 'lockstep operator remove {member}'").like(unreachable).
		taking("node error member")
	wrongHost = unreachable.advising("if this is the node's new address, run 'lockstep cert renew FILE --ca DIR " +
		"--host {host}' on its API certificate (api.pem), and install the file. Update api_addr, peers and any " +
		"listen address in each node's configuration, and restart the nodes whose configuration changed").
		taking("node error host")
	otherNode = unreachable.advising("this address leads to the node {other}. Correct the host name in DNS or " +
		"/etc/hosts, or the forwarding of its port. Do not change a certificate").taking("node error other")
	expired   = unreachable.advising(certificate.Advice)
	unknownCA = unreachable.advising("the node is running, but its API certificate is from a CA that you do not " +
		"trust. Check LOCKSTEP_CACERT, or renew the certificate with the right CA: 'lockstep cert renew FILE --ca DIR'")
	proxy = unreachable.advising("add the nodes' hosts to NO_PROXY, so that this machine connects to them directly. " +
		"If they are reachable only through the proxy, check that it allows their ports, and that the nodes are " +
		"running")
	needed = unreachable.advising("check that the missing nodes are running, read their logs, and keep their data " +
		"directories. If their addresses changed, put the new ones in your profile or LOCKSTEP_ADDR. If they are " +
		"lost, see docs/operations/recovery.md")
	formerAddress = unreachable.advising(needed.Advice) // Every member has responded at another address.
	noMember      = kind(Problem, "unreachable", "{node} is no member",
		"this is not a member, and every member has responded. If you removed the node, stop it if it still runs, and "+
			"drop its address from your profile (or LOCKSTEP_ADDR): 'lockstep profile set {profile} --addr "+
			"{members}'. If you are adding the node, start it, and read its log").taking("node profile members")
	unwell = kind(Problem, "unwell", "{node} is unhealthy: {reason}",
		"check that {node} is running, and read its log").taking("node reason")
	fewAddresses = kind(Problem, "addresses", "the cluster has {members} members, but only {addresses} {were} queried",
		"specify every node in --addr or LOCKSTEP_ADDR; 'lockstep operator members' lists them").
		taking("members addresses were")
)

// The reasons in a health response.
var (
	auditBlocked = reason("audit_blocked", "the audit log cannot be written",
		"repair the failing sink; the node resumes automatically. If its disk is full, free up space. If permission "+
			"is denied, give the audit file to the node's user, and set nocreate if you use logrotate")
	belowFloor = reason("level_not_taken", "not accepting writes, because the cluster is below level 6",
		"a leader of release 10 raises the level. Make an upgraded node the leader with 'lockstep operator "+
			"transfer-leader NODE'. That ends any rollback to a release before 6, so save a backup first")
	clock = reason("clock", "the clock disagrees with the clocks of most voters",
		"either side may be wrong. Run 'date -u' on every node, and compare it with a clock that you trust. Repair "+
			"the time synchronization of the wrong machines, and never set a correct clock to match them")
	digestSplit = reason("digest_split", "the nodes' data has diverged",
		"keep every data directory, and check copies of them: 'lockstep doctor --data-dir DIR'")
	disk = reason("disk", "the data disk is full, stalled or failing",
		"if the data disk is full, free up space. If the node does not recover within a minute, as after a failed "+
			"sync or another disk error, check the disk, then restart and unseal the node")
	noLease = reason("no_lease", "not serving requests, because no leader has renewed the lease",
		"restore the missing nodes or the network: the node cannot reach a leader that has a quorum")
	noQuorum = reason("no_quorum", "not accepting writes, because there is no quorum",
		"restore nodes or the network until a majority is up; an election takes about a second")
	partition = reason("partition", "not serving requests, because the partition setting differs from the voters'",
		"compare partition in the configuration of all nodes. Correct the wrong one, and restart and unseal that node")
	sealConfig = reason("seal_config", "the seal configuration cannot be read",
		"keep every data directory; the node's log says what is wrong with the seal configuration")
	sealedReason = reason("sealed", "sealed, and not serving requests",
		"submit the threshold number of key shares: 'lockstep operator unseal --cluster'")
	stopping = reason("stopping", "shutting down",
		"no action is needed if the node is being restarted")
	unknownReason = told.advising(followMessage) // A reason of a newer release is its own check.
	// The command names --addr, because the address in use may be that of the quarantined node.
	quarantined = kind(Problem, "quarantined", "{node}: {message}",
		"if a failover left nodes behind, keep them running with their data directories. Once the link is back, run "+
			"'{rejoin} --addr URL --unseal', where URL is the address of a node that took over. If this node took "+
			"part in the failover, or there was none, follow the node's message").taking("node message rejoin")
	sealed            = sealedReason.saying("{node} is sealed").plainly(sealedReason.plainText, "")
	sealedInPart      = sealed.saying("{node} is sealed: {progress}").taking("node progress")
	sealedRestarting  = sealed.as(restarting)
	sealedAndIsolated = sealed.advising(sealed.Advice) // Shares cannot help it yet.

	sealedOnPurpose = kind(Problem, "sealed", "{node} is sealed, because an operator sealed it on purpose",
		"ask that person before you unseal, because it may be the response to an intrusion. To find out who it was, "+
			"run 'lockstep audit search --event Seal'. It skips sealed nodes, so also search their audit files "+
			"for \"eventName\":\"Seal\". Then run 'lockstep operator unseal --cluster'").
		plainly("{node}: sealed on purpose by an operator", "")
	sealedBesideOther = sealed.advising("unseal only this node, because another was sealed on purpose: 'lockstep " +
		"operator unseal --addr {addr}'").like(sealed).taking("node addr")
	sealedUnasked = sealed.advising("run 'lockstep doctor' with this node's address, which says whether it was " +
		"sealed on purpose. If not, submit the key shares: 'lockstep operator unseal --cluster'").like(sealed)
	sealedByDamage = kind(Problem, "sealed", "{node} is sealed, and its file held.json is damaged",
		"that file records whether an operator has sealed the node, so the node does not unseal automatically. Check "+
			"the disk, and 'lockstep audit search --event Seal'. Then run 'lockstep operator unseal --addr {addr}', "+
			"which replaces the file").taking("node addr")
)

// Nodes without data. Only notRestored, siteAlone and allEmpty may advise a restore or init.
var (
	notInitialized = reason("not_initialized", "not initialized (no cluster data)",
		"another node may have the cluster's data. Start all nodes in the peers setting, and list them all in --addr: "+
			"an empty node joins automatically. If all disks are lost, see docs/operations/recovery.md")
	notJoined = notInitialized.advising("an empty node joins the existing cluster automatically, usually within 15 " +
		"seconds. Then run 'lockstep operator unseal --cluster'. If it does not join, its log gives the reason")
	ownCluster = notInitialized.advising("this empty node has formed a cluster of its own, and will not join the one " +
		"that has the keys. Do not initialize it. Stop it, add the other nodes to its peers setting, and move the " +
		"contents of its data_dir aside. Then start it, and run 'lockstep operator unseal --cluster'")
	siteEmpty = notInitialized.advising("start the other nodes and restore the link to them. If another site has the " +
		"cluster's keys, this node then joins automatically: do not initialize a new cluster")
	notRestored = notInitialized.advising("the backup destination (backup.to) already has backups, so " + checkVolumes +
		". Only if the disks are lost: 'lockstep operator snapshot restore {file} --unseal'. A new cluster needs its " +
		"own backup.to").taking("node file")
	notRestoredHere = notInitialized.advising("the backup destination (backup.to) already has backups, so " +
		checkVolumes + ". Only if the disks are lost, copy {path} from node {holder} to this machine. For a " +
		"container: 'docker cp CONTAINER:{path}/. saved-backups'. Then run 'lockstep operator snapshot restore " +
		"saved-backups --unseal'. A new cluster needs its own backup.to").like(notRestored).taking("node path holder")
	siteAlone = notInitialized.advising("if another site has the cluster's keys, add its nodes to the peers setting " +
		"at this site, and start these nodes again with new data directories. If all disks were lost, restore a " +
		"backup. Only if this is a new cluster: 'lockstep operator init'")
	allEmpty = notInitialized.advising(checkVolumes + ". If these nodes lost their disks, do not initialize them: " +
		"run 'lockstep operator snapshot restore FILE --unseal' (docs/operations/recovery.md). Only if this is a new " +
		"cluster: 'lockstep operator init'")
)

// Leaders, votes and the network.
var (
	noLeader = kind(Problem, "no_leader", "no reachable node knows of a leader: the majority may be lost",
		"start or reconnect {missing}, and wait: a missing node may have the newest changes. Keep every data "+
			"directory. Only if most voters are off and will not return soon: 'lockstep operator failover --unseal'")
	emptied = noLeader.advising("{empty} started without data. Put the original data directories back if they still " +
		"exist, and start any stopped node. If the data is lost, keep all nodes running, and run 'lockstep operator " +
		"failover --unseal'")
	disconnected = noLeader.advising("most voters are running, so wait a few seconds for an election. If none " +
		"follows and no node says why, check the network between them. If their addresses changed, update peers " +
		"in each node's configuration, and restart it")
	explained    = noLeader.advising(followMessage)
	siteNoLeader = noLeader.advising("if only the link is down, wait for it. If the voting site is lost, make sure " +
		"that it stays off, and let the surviving site take over: 'lockstep operator site failover SITE --unseal'")
	leaders = kind(Problem, "leaders", "more than one node claims to be the leader: {leaders}",
		"try again in a moment: the previous leader has not yet learned of the election")
	siteLeaders = leaders.advising("try again in a moment. If this persists, one site has taken over while the other " +
		"still runs. Query each leader separately: 'lockstep operator site status'. The site that took over lists " +
		"the other site's nodes as left behind: " + rejoinThem).taking("leaders rejoin")
	twoClusters = kind(Problem, "two_clusters", "{message}",
		"check the addresses. If a replaced node was initialized by mistake, keep clients away from it. Keep a backup "+
			"of it and its key shares if it has created keys, because they cannot be merged. Stop it, add the other "+
			"nodes to its peers setting, move the contents of its data_dir aside, and start it again")
	stalled = kind(Problem, "writes_stalled", "{node}: {message}",
		"do not restart a node: the others may be unable to elect a leader, and would then stop decrypting too. "+
			findStall+". With the addresses of all members, this command says when a restart is safe").
		taking("node message")
	stalledRestartable = stalled.advising("restarting {node} is safe in this order: stop it, wait until 'lockstep " +
		"status' shows another leader, then start and unseal it. No pending change was acknowledged. A restart may " +
		"not remove the cause. " + findStall).like(stalled)
	QuorumMissed = kind(Problem, "no_quorum", "the nodes report a leader, but requests keep failing: {error}",
		"read the leader's log, and check the network between the nodes, including its MTU. Do not restart a node "+
			"while 'lockstep doctor' reports this")
	noWrites    = noQuorum.saying("no node accepts writes")
	leaseEnding = noLease.saying("{node} stops serving requests in {seconds} s: it cannot reach the leader").
			taking("node seconds")
	behind = kind(Problem, "behind", "{node} is {entries} entries behind",
		"wait for the node to catch up; if it does not, check its disk and network").taking("node entries")
	unheard = kind(Problem, "unheard", "{node} is in contact with only {healthy} of {members} members",
		"find the node with 'lockstep operator members', then start it or restore its network connection").
		taking("node healthy members")
	peerNetwork = kind(Problem, "peer_network", "{node}: {message}",
		"repair the firewall, DNS or certificates: every node must be able to open new connections to the peer "+
			"address of every other. Until then, do not stop or restart a node, because the cluster may be running on "+
			"connections that it cannot open again").taking("node message")
	otherPeer = peerNetwork.advising("this address leads to the node {other}. On {node}, correct the host name in " +
		"DNS or /etc/hosts, or the address in peers. Do not change a certificate, and do not restart a node until " +
		"then").like(peerNetwork).taking("node message other")
	isolated = peerNetwork.advising(peerNetwork.Advice) // One of the two nodes also has no leader.
	noPeers  = kind(Reminder, "no_peers",
		"{node} has no other node in its peers setting, so its replacement would start an empty cluster",
		"add the other nodes to peers, in this node's config.yaml and in its setup directory. This reminder ends at "+
			"the node's next restart")
	bearing = kind(Problem, "bearing", "{tolerance}",
		"restore the other nodes, or add nodes until there are three or five voters: 'lockstep operator allow NAME'. "+
			"To make a standby a voter, run 'lockstep operator promote NAME'")
	fewVoters  = bearing.saying("the cluster cannot tolerate a node failure: {risk}")
	noMajority = bearing.as(needed) // Nodes cannot be added without a majority.
	noVote     = kind(Problem, "no_vote", "{node} has no vote: an operator demoted it",
		"to make the node a voter again: 'lockstep operator promote {node}'")
	joining = kind(Problem, "joining", "{node} has no vote yet",
		"wait: the node becomes a voter once it has caught up")
	votingReplica = kind(Problem, "voting_replica", "{node} is configured as a replica, but still votes",
		"the node remains a voter while the quorum needs it: restore or add voters, or restart {node} without the "+
			"replica setting")
	versions = kind(Problem, "versions", "the nodes have different versions: {versions}",
		"finish the upgrade one node at a time, with the leader last")
	oldPeer = kind(Problem, "old_peer", "{message}",
		"its data stays valid. If the node is no longer needed, stop it, and run 'lockstep operator remove NODE'")
	LevelHeld = kind(Problem, "level", "the upgrade to level {level} is on hold, so its features are unavailable",
		"if you no longer need to roll back to the previous release: 'lockstep operator level hold --off'")
)

// The warnings in a health response. warningKinds has their codes.
var (
	told = kind(Problem, "told", "{node}: {message}", followMessage).
		taking("node message") // of a release before 5
	unknownWarning  = kind(Problem, "told", "{node}: {message} ({code})", followMessage).taking("node message code")
	toldQuarantined = told.advising(followMessage)
	toldDigestSplit = told.advising(followMessage)
	toldMembership  = told.advising(followMessage)
	toldNotJoined   = told.advising(followMessage)
	toldReceiving   = told.advising(followMessage)
	toldCutOff      = told.advising(followMessage)
	timeAhead       = told.advising(followMessage)
	peersIncomplete = told.advising(followMessage)
	toldPartition   = told.advising(followMessage)
	configInvalid   = told.advising("run that command on the node, and correct what it reports")
	tlsReload       = told.advising(followMessage)
	auditDegraded   = told.advising(followMessage)
	toldCertificate = told.as(certificate)
	regionMissing   = told.advising("add the regions that the node's log names to its regions setting, then " +
		"restart and unseal it. Use the same list on every node")
	scheduleHeld = told.advising(followMessage).plainly("",
		"review the keys that are pending deletion, and cancel each deletion that you no longer want: 'lockstep key "+
			"cancel-deletion KEY', then 'lockstep key enable KEY'. Then run the command above")
	restarting = kind(Problem, "restarting", "{node}: {message}",
		"find out what stops the node before you unseal it again. Read its log, the kernel's log for a lack of "+
			"memory, and the events of systemd or Kubernetes. This warning ends once the node has run for 10 minutes").
		taking("node message")
	dataDirMissing = kind(Problem, "data_dir_missing", "{node}: {message}",
		"do not stop or restart a node yet, because memory may hold the only copy of the keys. First take a backup: "+
			saveManually+". Then see \"A deleted data directory\" in docs/operations/recovery.md").
		taking("node message")
)

// Sites and failovers.
var (
	cutOff = kind(Problem, "cut_off", "{node} at site {site} {state} for another {span}",
		"restore the link or the other site; no other action is needed. Do not restart these nodes: a restarted node "+
			"does not serve until it reaches a leader").taking("node site state span")
	siteAway = kind(Problem, "site_away", "site {site} is unreachable (lag: {lag})",
		"revocations do not reach the site. Restore the link or its nodes. The site then catches up, unless it has "+
			"taken over in a failover. To rule that out, run 'lockstep doctor' with the addresses of all sites").
		taking("site lag")
	siteAwayServes = siteAway.saying("site {site} is unreachable (lag: {lag}), and may serve for another {span}").
			taking("site lag span")
	siteBehind = kind(Problem, "site_behind", "site {site} is behind: {lag}",
		"check the link to site {site} and its disks: a failover now would lose these changes").taking("site lag")
	sitePastBound = siteBehind.saying("site {site} has been behind for longer than its revocation bound, so {nodes} " +
		"{do} not serve").taking("site nodes do")
	unplaced = kind(Problem, "unplaced", "{nodes} {have} no site",
		"set site in each node's configuration; restart and unseal one node at a time").taking("nodes have")
	switching = kind(Problem, "switching", "the voter roles are still being transferred after a switchover or failover",
		"wait; if this persists, look for nodes that are down or sealed: 'lockstep operator members'")
	unfenced = kind(Problem, "unfenced", "{nodes}{at_site} may not know of the failover, and may still serve",
		"keep clients away from these nodes, because revocations do not reach them. They stop serving once the link "+
			"is back. Run 'lockstep operator remove NAME' only if a machine is destroyed").taking("nodes at_site")
	leftBehind = kind(Problem, "left_behind", "a failover left {nodes}{at_site} behind",
		rejoinThem+". Key deletions are held until then, and until you release them. If a machine is lost, start a "+
			"replacement with the same name and an empty data directory instead").taking("nodes at_site rejoin")
	toldLeftBehind = leftBehind.saying("{message}").taking("message rejoin")
	superseded     = kind(Problem, "superseded",
		"{nodes} {were} left behind, and may serve an outdated copy; the cluster continues with {current}",
		"rejoin the nodes left behind: "+rejoinThem+". After a restore into empty nodes, stop {nodes} instead, keep "+
			"the data directories, and run 'lockstep operator snapshot merge DIR'").taking("nodes were current rejoin")
	Unmerged = kind(Problem, "unmerged", "{owner} may have keys and revocations that are not merged yet, from {nodes}",
		"run '{rejoin} --unseal'. Until then, keep the old data directories of these nodes, and the key shares that "+
			"they had. For a disk that is lost permanently, add --give-up NAME").taking("owner nodes rejoin")
	replaced = Unmerged.advising("only if the old disks are permanently lost, run '{rejoin} --unseal {give_up}'. " +
		"Otherwise, merge each old data directory: 'lockstep operator snapshot merge DIR " +
		"--repeat-revocations'").like(Unmerged).taking("owner nodes rejoin give_up")
	openItems = kind(Reminder, "open_items", "{message}",
		"the cluster lacks these changes. Repeat each one manually, or run 'lockstep operator open-item accept ID' or "+
			"'lockstep operator open-item dismiss ID'")
	notCompared = kind(Reminder, "not_compared", "{message}",
		"do so within 30 days of the merge, to record the changes as open items. If you merged a directory, run "+
			"'lockstep operator snapshot merge DIR --repeat-revocations' instead")
)

// Backups.
var (
	backupFailed = kind(Problem, "backup", "{node}: the last backup failed: {error}",
		"check the node's log and the backup destination (backup.to); meanwhile, back up manually: 'lockstep operator "+
			"snapshot save FILE'").taking("node error")
	backupOverdue  = backupFailed.saying("{node}: a backup is overdue by {span}").taking("node span")
	backupVersions = kind(Problem, "backup_versions",
		"{node} cannot list the bucket's versions, so removed backups may remain",
		"give the node's credentials s3:ListBucketVersions and s3:DeleteObjectVersion")
	backupHeld = kind(Problem, "backup_held", "no backups are made until the restore is released",
		"unless this is a rehearsal, review the keys that are pending deletion, then run 'lockstep operator snapshot "+
			"release'. Add --hold-deletions if you still have nodes or backups to merge")
	backupAhead = kind(Reminder, "backup_ahead",
		"a backup that node {finder} found has changes that the cluster has lost",
		"if a restore rehearsal wrote it, only move its backups elsewhere. If another site has taken over, change "+
			"nothing here, and rejoin this site there. Otherwise, a revert of the nodes, a failover or a restore lost "+
			"the changes, so repeat any recent revocation or rekey: retired key shares work again. The backup is kept "+
			"until you merge it completely: 'lockstep operator snapshot merge {file}'").taking("finder file")
	aheadOnNode = backupAhead.advising(backupAhead.Advice +
		". That path is on node {finder}. If that is a container, copy the file out with 'docker cp'").like(backupAhead)
	aheadSomewhere = backupAhead.advising(backupAhead.Advice +
		". DESTINATION is the backup.to setting of {finder}").like(backupAhead)
	toldAhead  = kind(Reminder, "backup_ahead", "{message}", "{advice}").like(backupAhead).taking("message advice")
	backupNone = kind(Reminder, "backup_none", "the cluster has keys, but no scheduled backup was found",
		"take one now, and store it on another machine: "+saveManually+". This reminder ends with the first scheduled "+
			"backup, which needs backup.schedule and backup.to on every node")
	backupAwaited = backupNone.advising("backups from before a failover or restore do not count. If no new one " +
		"appears within a minute, check backup.schedule and backup.to on every node, and take one: " + saveManually)
	backupGone = kind(Reminder, "backup_gone", "{node}: the last backup is missing or damaged",
		"unless a job moved the file, check the destination (backup.to) and take a backup: "+saveManually)
	backupShares = kind(Reminder, "backup_shares",
		"the newest scheduled backup needs the key shares from before the rekey",
		"keep the old shares. If no new backup appears within a minute, check the node's log and take one: "+
			saveManually)
	backupTrouble = kind(Reminder, "backup_trouble", "{node}: backups cannot be checked or updated: {error}",
		"the node's log names the files and the cause. If the destination (backup.to) has failed, repair or mount it. "+
			"Meanwhile: "+saveManually).taking("node error")
	backupRetention = kind(Reminder, "backup_retention", "{node} may not delete expired backups",
		"allow the node to delete files in backup.to (in a bucket: s3:DeleteObject and s3:DeleteObjectVersion). The "+
			"reminder then ends with the next scheduled backup. To keep all backups instead, set backup.retain to 0s "+
			"on every node")
)

// The audit log.
var (
	auditSink = kind(Problem, "audit_sink", "{node}: the audit sink {sink} is not accepting records",
		"repair the sink: the node refuses all requests while too few sinks accept records").taking("node sink")
	auditFiles = kind(Problem, "audit_files",
		"{node}: files of the audit sink {sink} cannot be synced, rotated, compressed or removed",
		"check the disk and the permissions of the audit directory; the log names the file").taking("node sink")
	AuditUnreadable = kind(Problem, "audit_unreadable", "nodes that cannot read all of their audit files: {nodes}",
		"find the file name in that node's log, and keep the file. Make sure that the node's user can read it, and "+
			"check it: 'lockstep audit verify --partial FILE'")
	auditMissed = kind(Reminder, "audit_missed",
		"{node}: the audit sink {sink} has missed {records} since the node was started",
		"this sink has a gap, which an AuditRecordsMissed record describes; look for the records in the node's other "+
			"sinks. This reminder ends when the node restarts").taking("node sink records")
	auditLost = auditMissed.advising("the node has no other sink, so it refused the requests that it could not " +
		"record. An AuditRecordsMissed record describes the gap. This reminder ends when the node restarts")
)

// Disks, memory, connections and limits.
var (
	space = kind(Problem, "space", "{node}: only {free} GB of space is free for the {directory} directory",
		"free up space, or set audit.retain or audit.retain_size: a node whose disk is full refuses all requests").
		taking("node free directory")
	spaceEnding = space.saying("{node}: the disk of the {directory} directory will be full in {days} days at the " +
		"current rate").taking("node directory days")
	spaceNotice = kind(Reminder, "space_notice",
		"{node}: the disk of the {directory} directory will be full in about {days}",
		"add disk space, or limit the audit log with audit.retain_size or audit.retain").taking("node directory days")
	inodes = kind(Problem, "inodes", "{node}: only {free} of {total} inodes are free for the {directory} directory",
		"delete files that are not the node's own from that file system, or enlarge it; 'du --inodes -x' finds them. "+
			"Without free inodes, the node cannot write snapshots or rotate its audit log").
		taking("node free total directory")
	inodesNotice = kind(Reminder, "inodes_notice", inodes.Text, inodes.Advice).taking("node free total directory")
	memoryFull   = kind(Problem, "memory", "{node} is short of memory, and refuses to store more data",
		"raise the memory limit of every node: MemoryMax=, --memory or GOMEMLIMIT")
	memoryLow = memoryFull.saying("{node} is short of memory: {used} of {limit} MB are in use").
			taking("node used limit")
	connectionsFull = kind(Reminder, "connections_full",
		"{node} has run out of client connections since it started: {evicted} evicted, {refused} refused",
		"check that clients reuse their connections; the node's log names an address. For more connections, raise the "+
			"node's open-file and memory limits, and limits.max_connections if it is set").
		taking("node evicted refused")
	connectionsAbandoned = kind(Problem, "connections_abandoned", "{node}: {message}",
		"give the node more CPU. Make clients reuse their connections, and spread them over the nodes with "+
			"LOCKSTEP_SPREAD=all or a load balancer. If the certificate has an RSA key, a P-256 key is cheaper").
		taking("node message")
	throttled = kind(Reminder, "throttled",
		"{node} has throttled {throttled} of {all} requests ({percent}%) in the last {minutes} minutes",
		"find the caller with 'lockstep audit search --error throttled --since 10m'. If the principal is Unknown, the "+
			"node was too busy to authenticate it, so look at other calls from that address: 'lockstep audit search "+
			"--source ADDRESS'. For callers that are throttled because of wrong credentials: 'lockstep audit search "+
			"--error unauthenticated --since 10m'").taking("node throttled all percent minutes")
	CallerFails = kind(Reminder, "caller_fails", "{caller}: {failure}",
		"to see why, run 'lockstep doctor --caller {name}'").taking("caller failure name")
	accountFull = kind(Problem, "account_full", "account {account} is full or nearly so: limits.{setting}",
		"raise that setting on every node (above the minimum in the node's log, if it gives one), or ask the "+
			"account's owner to make room. If secrets fill the account, its owner can find the largest with 'lockstep "+
			"secret list --sizes'").taking("account setting")
	someAccountFull = accountFull.saying("an account is full or nearly so: to see which, read the node's log or pass " +
		"--metrics-token").taking("")
	// The table in internal/limits has the remedies.
	limitNear      = kind(Reminder, "limit_near", "{message}", "{remedy}").taking("message remedy")
	limitReminder  = kind(Reminder, "limit_reminder", "{message}", "{remedy}").taking("message remedy")
	limitReached   = kind(Problem, "limit_reached", "{message}", "{remedy}").taking("message remedy")
	recoveryMemory = limitReminder.as(memoryFull).taking("message")
)

// Certificates.
var (
	certificate = kind(Problem, "certificate", "{node}: the {which} certificate expires in {days}",
		phrase.RenewCertificate).taking("node which days")
	certificateNotice = kind(Reminder, "certificate_notice", "{node}: the {which} certificate expires on {date}",
		"renew it with 'lockstep cert renew FILE --ca DIR', or at the CA that issued it, and replace the file. If it "+
			"is a CA certificate, give it to the clients too").taking("node which date")
	kmipClient = kind(Problem, "kmip_client",
		"a certificate of the KMIP client {client} of account {account} {expires} on {date}",
		"find the certificate with 'lockstep kmip client list', and run 'lockstep kmip client renew NAME --out DIR'. "+
			"Once the client uses the new files: 'lockstep kmip client revoke NAME --keep CERTIFICATE'").
		taking("client account expires date")
	toldKMIPClient = kmipClient.saying("{message}").taking("message")
	kmipNotice     = kind(Reminder, "kmip_client_notice", kmipClient.Text, kmipClient.Advice).
			taking("client account expires date")
)

// Key shares and auto-unseal.
var (
	SharesUnused = kind(Problem, "shares", "nobody has submitted a key share since {date}",
		"ask the holders to verify their shares with 'lockstep operator unseal', which changes nothing on an unsealed "+
			"node. If enough shares remain to meet the threshold, 'lockstep operator rekey' replaces lost shares")
	RekeyUnproved = kind(Problem, "rekey",
		"a rekey has been in progress since {date}, and nobody has confirmed receipt of share {missing}",
		"ask the holders to run 'lockstep operator rekey prove'. To discard the new shares and keep the current ones, "+
			"run 'lockstep operator rekey cancel'").taking("date missing")
	RekeyUnfinished = kind(Reminder, "rekey_unfinished",
		"every holder has a new key share, but the rekey of {date} is not finished: only the old shares unseal",
		"keep the old shares, and activate the new ones: 'lockstep operator rekey finish'")
	DiscardOverdue = kind(Problem, "discard_overdue",
		"the old keyring was not dropped within an hour, so the current shares may open backups that contain it",
		"once 'lockstep operator rekey status' shows no records to re-encrypt, replace the shares again: 'lockstep "+
			"operator rekey', then 'lockstep operator rekey finish --discard-old-keyring'. If records remain, the "+
			"leader's log says why")
	DiscardWaiting = kind(Problem, "discard_waiting", "the files of {nodes} may still hold the discarded keyring",
		"'lockstep operator rekey status' shows what each node needs. Read the log of {nodes} if this persists. If a "+
			"machine is lost, erase its disk and remove the node. A node that has rejoined since keeps a saved state "+
			"for 30 days")
	unsealFails = kind(Problem, "unseal_fails", "{node} cannot unseal automatically: its provider is failing",
		"check the node's log and its auto_unseal provider; you can still unseal the node with key shares")
	unsealStopped = kind(Problem, "unseal_stopped",
		"{node} cannot unseal automatically: a login to its HSM failed, and is not retried",
		"you can still unseal the node with key shares. The file auto-unseal.stopped in its data_dir says what "+
			"happened. Verify the PIN, then remove that file to allow one more attempt (docs/operations/hsm.md)")
	unsealCycle = kind(Problem, "unseal_cycle",
		"{node} is unsealed by another cluster, which is in turn unsealed by this one: if both go down, both stay "+
			"sealed",
		"use a different auto_unseal provider for one of the two clusters, or keep the key shares available for a "+
			"power outage")
	unsealKey = kind(Problem, "unseal_key",
		"{node} cannot unseal automatically: the cluster has no key for its provider",
		"use the key shares to add the node's provider: 'lockstep operator auto-unseal add{addr_flag}'").
		taking("node addr_flag")
	unsealLeft = kind(Problem, "unseal_left", "the auto-unseal key {key} belongs to a node that is not a member",
		"'lockstep operator auto-unseal remove NAME'; docs/operations/key-shares.md explains what a removed key can "+
			"still decrypt")
	unsealTPM = unsealLeft.saying("{member} uses peer unseal, but the auto-unseal key {key} can decrypt its disk " +
		"without a peer").taking("member key")
)

// Keys and access.
var (
	overdue = kind(Problem, "overdue", "{event} is overdue by {span}",
		"check the leader's log, and check that the nodes' clocks agree").taking("event span")
	deletion = kind(Problem, "deletion", "key {key} is pending deletion but was requested on {where} {minutes} ago",
		"first ask the person who scheduled the deletion, because it may be an erasure that must go ahead. "+
			"'lockstep audit report {key}' shows that person and the callers. Only if the key is still needed, run "+
			"'lockstep key cancel-deletion {key}', then 'lockstep key enable {key}'. Add --region if the key is in "+
			"another region").taking("key where minutes")
	describedDeletion = deletion.saying("key {key} ({about}) is pending deletion but was requested on {where} " +
		"{minutes} ago").taking("key where minutes about")
	materialExpiry = kind(Reminder, "material_expiry", "the imported material of {key} {expires} at {time}",
		"the key does not work after that. If it is still needed, import the same material again with a later "+
			"expiry or none: 'lockstep key import KEY --material FILE'").taking("key expires time")
	unreadable = kind(Problem, "unreadable", "{node}: {records} cannot be decrypted",
		"keep every data directory, and look for the records in the node's log").taking("node records")
	KeyLocked = kind(Problem, "key_locked", "nobody can manage {keys}",
		"use the key shares to reset the key policy to the default: 'lockstep operator reset-key-policy KEY'")
	KeyLocking = kind(Problem, "key_locking", "once a date in the key policy has passed, nobody can manage {keys}",
		"before that date, set a key policy whose permission to change the policy does not expire: 'lockstep key "+
			"policy put KEY FILE'")
	keyStore = kind(Problem, "key_store", "{node}: the key store {store} fails its health check",
		"check the key store's proxy; the cause is in the node's log. For a store that failed to connect, see "+
			"'lockstep custom-key-store list'").taking("node store")
	keyStoreFailed = keyStore.saying("the key store {store} could not be connected").taking("store")
	keyStoreOff    = kind(Problem, "key_store_off",
		"{keys} {are} unavailable; these key stores are not connected: {stores}",
		"if the keys are needed, their owner must run 'lockstep custom-key-store connect STORE'").
		taking("keys are stores")
	approvals = kind(Problem, "approvals", "waiting for approval: {requests}, {deletions}",
		"run 'lockstep approval list'; approve or reject requests, and cancel unwanted deletions").
		taking("requests deletions")
	RejectedDeletions = kind(Problem, "approvals", "approvals are off, but {deletions} cannot proceed",
		"see 'lockstep approval list', and cancel them with 'lockstep approval disable'").taking("deletions")
	policyFault = kind(Problem, "policy_fault", "{arn}: {message}",
		"correct the policy. If it is a trust policy, then run 'lockstep role revoke-sessions ROLE'").
		taking("arn message")
	weakLogin = kind(Problem, "weak_login", "{arn}: {message}",
		"find the clients with 'lockstep audit search --principal {arn}'").taking("arn message")
	OpenTrust = kind(Reminder, "open_trust", "role {role}: {message}",
		"restrict it with 'lockstep role trust {role} FILE', then run 'lockstep role revoke-sessions {role}'").
		taking("role message")
	UnapprovedRetention = kind(Reminder, "unapproved_retention",
		"anyone who can write a secret can destroy its earlier values without approval in {mounts}",
		"keep backups, and review 'lockstep approval list --exceptions'. If that lists no secret in the mount, its "+
			"account can keep every version with 'lockstep mount tune PATH --max-versions 0 --drop-oldest=false'. A "+
			"secret's 251st write then fails until you destroy versions, with approval")
)

// Settings and credentials.
var (
	settingDiffers = kind(Reminder, "setting_differs", "the setting {setting} differs: {values}",
		"unless a change is being rolled out, give it the same value on every node. Restart and unseal one at a time").
		taking("setting values")
	foreignARNs = kind(Reminder, "foreign_arns",
		"policies have ARNs of the partition {foreign}, but the nodes have {own}, so even a Deny has no effect on them",
		"correct the policies. If the nodes are wrong, as after a restore to new machines, stop all nodes, set "+
			"partition on each, and start and unseal them").taking("foreign own")
	CredentialsRejected = kind(Problem, "credentials",
		"the cluster rejects these credentials, so most checks did not run",
		"replace or renew them, or log in again. {advice}")
)

// The files of a stopped node.
var (
	DataDamaged = kind(Problem, "data", "{message}", "{advice}").taking("message advice")
	// It is only a reminder, because the directory does not record whether it has been merged.
	DirectoryLeftBehind = kind(Reminder, "directory_left_behind",
		"the cluster continued without this data directory after a failover, recovery or restore",
		"keep the directory until its changes are merged, because it may hold the only copy of some keys. Follow the "+
			"steps for a quarantined node in docs/operations/troubleshooting.md")
	DataSpace     = space.saying("only {free} GB of space is free for the data directory").taking("free")
	configuration = kind(Problem, "config", "{message}",
		"fix the reported problem, then run 'lockstep server --config FILE --check'")
	ConfigReminder  = kind(Reminder, "config", "{message}", configuration.Advice)
	certificateFile = certificate.saying("{message}").taking("message")
	AuditDamage     = kind(Problem, "audit_damage", "{message}",
		"keep the file and any copies of its records in other sinks; to check it again: "+
			"'lockstep audit verify --partial FILE'")
)

// The items of docs/deploy/checklist.md.
var (
	SharedMachine = kind(Checklist, "machines", "voters share a machine: {nodes}",
		"run each voter on a separate machine")
	TimeSync = kind(Checklist, "time_sync", "{nodes}: the clock differs from the other nodes by over 2 s",
		"enable time synchronization, for example with chrony")
	Swap          = kind(Checklist, "swap", "{nodes}: keys may be swapped to disk", "turn swap off, or encrypt it")
	NoMemoryLimit = kind(Checklist, "memory_limit", "{nodes}: there is no memory limit",
		"set one, such as MemoryMax= in systemd: the node then sheds load instead of being killed")
	OpenFiles = kind(Checklist, "open_files", "{nodes}: the open file limit is too low",
		"allow at least 16384 (LimitNOFILE=)")
	NoAuditCopy = kind(Checklist, "audit_copy", "{nodes}: the audit log goes to files only",
		"send a copy to another machine with audit.sinks or a log shipper")
	NoBackupSchedule = kind(Checklist, "backup_schedule", "{nodes}: no backups are scheduled",
		"set backup.schedule and backup.to on every node")
	NoSpareShares = kind(Checklist, "spare_shares", "unsealing needs every key share, so losing one loses all keys",
		"create more shares than the threshold: 'lockstep operator rekey --shares 5 --threshold 3'")
	RootKey = kind(Checklist, "root_key", "the root access key is in use: {how}",
		"store it safely, and work as a user: 'lockstep user create admin --policy LockstepAdministrator --access-key'")
	ApprovalsOff = kind(Recommended, "approvals_off",
		"approvals are off, so one stolen credential can destroy keys and secrets",
		"require two-person approval: see 'lockstep approval enable --help'")
	LocalBackups = kind(Recommended, "backup_local",
		"{nodes}: backups go to the node's own disk, and would be lost with it",
		"mount the backup share, and create the directory (backup.to) on it for the node's user. Or use a bucket, or "+
			"copy the backups to another machine")
)
