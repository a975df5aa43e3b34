// Package storage manages a node's files: the data directory with its lock and identity, the Raft log and stable store,
// and the snapshots. It also checks all of them offline. The file tree.go holds the ordered map with O(1) snapshots on
// which the state machine is built.
//
// A read returns either the stored data or an error that names the damage. After the first failed write, nothing more
// is written, unless the write only lacked space (full.go). A write that hangs or fails is reported to the node within
// seconds. The process keeps running, because a restarted node would be sealed.
//
// The package provides no confidentiality, because all data that it receives is already encrypted or public. Its
// checksums detect accidents, not attacks. It does not repair damage: a damaged node starts with an empty directory and
// copies the state from the other nodes.
//
// Two invariants matter most. A log entry with a wrong checksum never reaches the state machine. A vote or term is sent
// to another node only when it is known to be on disk.
//
// # The files of a data directory
//
// The directory has mode 0700, and its files have mode 0600. A node that "stops" refuses to start, and names the file.
// A name with .tmp or .copy- is an unfinished write, which nothing reads.
//
//	file                   checksum              if damaged                         if missing
//	lock                   none                  no effect                          created again
//	node.json              copy in epoch.json    stops                              stops, unless the directory is new
//	epoch.json             CRC-32C               stops                              learned again from the state
//	held.json              CRC-32C               no automatic unseal until a        no operator's seal is remembered
//	                                             manual one
//	addresses.json         none                  logged; key shares go only to      the same, but not logged
//	                                             peers until members are seen again
//	runs.json              none                  earlier restarts are not counted   the same
//	raft/raft.db           CRC-32C of each       stops                              no vote and no service until a
//	                       entry and value                                          leader brings it up to date
//	raft/snapshots/*.snap  SHA-256               uses an older one if the log       the same
//	                                             reaches it; otherwise stops
//	backup-marks           CRC-32C               reported; not replicated; the      begun again from the replicated
//	                                             node removes no backups            marks
//	audit.state            CRC-32                logged; the audit log continues    the same, but not logged
//	                                             from its own files
//	auto-unseal.stopped    none                  no effect; its text is a note      the unseal program may run again
//	before-restore/*       as any backup         cannot be merged or restored       no effect
//	set-aside.json         none                  stops                              no rejoin is under way
//	left-behind-*/         a data directory; its left-behind.json has no checksum. If a part that the
//	                       state needs is damaged, the rejoin fails. If it is missing, unmerged changes are lost
//
// # Faults and their effects
//
//	fault                                  OpenLog     calls from Raft                    OnTrouble
//	an entry is corrupted                  error       error                              ErrFailed, *CorruptError
//	a stable value is corrupted            error       error, from NewRaft too            ErrFailed, *CorruptError
//	an entry has vanished                  CheckStart  error                              ErrFailed, *CorruptError
//	a page is damaged or unreadable        error       error, not a panic or a fault      ErrFailed
//	a write finds the disk or quota full   error       waits                              ErrDiskFull, until it fits
//	any other write, or any sync, fails    error       error, and every later write       ErrFailed, permanently
//	a write takes more than 3 s            -           waits                              ErrDiskHung, until it ends
//	free space is below the limit          -           commands refused, elections pass   ErrDiskLow, until it is freed
//	a shrunk file cannot be created        -           unaffected                         -
//	the shrunk file's rename is uncertain  -           error, and every later write       ErrFailed, permanently
//	a snapshot is corrupted                CheckStart  Open: error                        -
//	the files are deleted or replaced      -           unaffected                         -; see FilesMissing
//
// If StoreLogs fails, it is unknown until the next start whether the entries reached the disk.
//
// Raft panics if certain calls return an error. After LogStore.Arm, those calls block instead of failing.
//
// # Design decisions
//
// An entry's checksum is stored in its Extensions, so that its data need not be copied. Every entry is verified when
// the log is opened, because Raft panics on an entry that it cannot read.
//
// When the log is opened, the pages of the bolt file are also checked, without using bbolt (see scan). There are two
// reasons. First, bbolt looks for free pages in its own goroutine, where a panic or memory fault cannot be recovered.
// Second, bbolt silently falls back to the previous transaction if the newest meta page is damaged. One risk remains:
// bbolt looks for free pages again after a failed write. If reads then fail too, the process can crash.
//
// The bbolt library never shrinks its file, so LogStore.Rewrite replaces it while Raft is running.
//
// The package does not use raft.FileSnapshotStore, because its checksum does not cover the metadata.
package storage
