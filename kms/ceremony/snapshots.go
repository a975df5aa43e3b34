package ceremony

import (
	"io"
	"time"

	"github.com/lockstep-kms/lockstep/kms/redact"
)

// StagedBytes is the number of bytes of a backup's state in each StageSnapshotRequest except the last.
const StagedBytes = 5 * 128_000

type (
	// SaveSnapshotRequest asks for a backup.
	SaveSnapshotRequest struct {
		// The file name of a backup that a node saved automatically before a restore, or the name of the directory in
		// which a rejoin set a state aside. If it is set, that state is returned instead of a new backup.
		PreviousState string `json:"-" query:"previous_state" is:"noted,PreviousState"`
	}

	// SnapshotAnswer is a backup. It is streamed because it can be larger than memory.
	SnapshotAnswer struct {
		Content func(io.Writer) error `json:"-"`
	}

	// StageSnapshotRequest uploads one part of a backup's state to the cluster. Staged data has no effect until it is
	// restored. Parts may be sent in any order and more than once.
	StageSnapshotRequest struct {
		// the ID of the upload: 32 random hexadecimal digits chosen by the caller
		Stage string `json:"stage" is:"required,noted,StageID"`
		// the number of this part, starting at 0
		Part int    `json:"part,omitempty" is:"noted"`
		Data []byte `json:"data" is:"required"`
		// the init token from the node's configuration, needed while the cluster is not initialized
		InitToken redact.SensitiveString `json:"init_token,omitempty"`

		// The total size of all parts in bytes. If it is set, a backup that does not fit into the nodes' memory is
		// refused at its first part.
		Size int64 `json:"size,omitempty" is:"noted"`
		// The number of records in the backup, according to its manifest.
		Records int64 `json:"records,omitempty" is:"noted"`
		// The upload is for a drill, so refuse it if it would leave a node short of memory.
		Drill bool `json:"drill,omitempty" is:"noted"`
	}

	// RestoreSnapshotRequest replaces the cluster's state with a backup that was uploaded (staged) before. Afterwards
	// all nodes are sealed and must be unsealed with the backup's key shares.
	RestoreSnapshotRequest struct {
		Stage string `json:"stage" is:"required,noted,StageID"`
		// the number of parts in which the backup was uploaded
		Parts int    `json:"parts" is:"noted"`
		Proof []byte `json:"proof" is:"required"` // the backup's manifest and its MAC
		// a threshold of the backup's key shares
		KeyShares []redact.SensitiveString `json:"key_shares" is:"required,KeyShares"`
		// Confirm the restore regardless of the objects that it removes or brings back.
		Revive bool `json:"revive,omitempty" is:"noted"`
		// The value of `list` in an earlier response. The restore proceeds only if its effects are limited to those
		// listed in that response.
		Agreed string `json:"agreed,omitempty" is:"noted,RevivedList"`
		// End all Vault tokens. By default, the backup's renewable tokens stay valid.
		EndTokens bool `json:"end_tokens,omitempty" is:"noted"`
		// Run every step except the restore itself, and discard the uploaded backup.
		Drill bool `json:"drill,omitempty" is:"noted"`
		// The init token from the node's configuration. It is needed while the cluster is not initialized.
		InitToken redact.SensitiveString `json:"init_token,omitempty"`
	}

	// RestoreSnapshotAnswer describes the result of a restore, or the result that it would have. If the cluster is
	// initialized, the request must confirm the restore with `agreed` or `revive`.
	RestoreSnapshotAnswer struct {
		Restored  bool      `json:"restored"`
		ClusterID string    `json:"cluster_id"`
		Index     uint64    `json:"index"` // the log index of the last change in the backup
		At        time.Time `json:"at"`    // when the last change in the backup was made
		Keys      int       `json:"keys"`
		// the number of records that cannot be decrypted and whose objects are unavailable
		Unreadable int       `json:"unreadable,omitempty"`
		Revived    []Revived `json:"revived,omitempty"` // the objects that the restore brings back, at most 1,000
		Others     int       `json:"others,omitempty"`  // the number of objects brought back that are not listed
		// List is a token that identifies all objects that the restore brings back or removes. Send it as `agreed` to
		// confirm the restore.
		List string `json:"list,omitempty"`

		// The objects that the cluster has and the backup lacks, at most 1,000.
		Lost []Difference `json:"lost,omitempty"`
		// The number of lost objects that are not listed.
		OthersLost int `json:"others_lost,omitempty"`
		// The path of the backup file in which the replaced state was saved. The key shares from before the restore
		// decrypt it.
		PreviousState string `json:"previous_state,omitempty"`
		// The node that stores the backup of the replaced state.
		PreviousStateNode string `json:"previous_state_node,omitempty"`
		// When the backup of the replaced state is removed.
		PreviousStateUntil *time.Time `json:"previous_state_until,omitempty"`
		// What the restore does with tokens and, in empty nodes, with the bounds of sites, votes and removed nodes.
		// The notes also name undone changes that need no confirmation, such as a new rotation schedule.
		Notes []string `json:"notes,omitempty"`
	}

	// Revived is an object that a restore brings back. The object was deleted or revoked after the backup was made.
	Revived struct {
		What string `json:"what"` // the kind of object, such as "key" or "access key"
		Name string `json:"name"`
		How  string `json:"how"` // the effect of the restore on the object, such as "is enabled again"
	}
)

// BackupAnswer reports the status of scheduled backups, as far as one node knows it.
type BackupAnswer struct {
	Made  *time.Time `json:"made,omitempty"` // when the newest backup was made; absent if there is none
	Bytes int64      `json:"bytes"`
	// the number of seconds for which the next backup has been overdue
	OverdueSeconds float64 `json:"overdue_seconds"`
	Failure        string  `json:"failure,omitempty"` // why the last attempt failed, unless a backup was made since

	// AwaitsRelease is true if the cluster was restored and makes no backups until an operator runs 'lockstep operator
	// snapshot release'.
	AwaitsRelease bool `json:"awaits_release,omitempty"`
	// Found is the number of existing backups that an uninitialized node has found in its backup store.
	Found int `json:"found,omitempty"`
	// VersionsUnseen is true if the bucket keeps old versions of its objects and the node may not list them. A backup
	// that the node has removed may then still exist as an old version.
	VersionsUnseen bool `json:"versions_unseen,omitempty"`

	// Ahead is the file name of the newest unmerged backup with changes that the cluster has lost.
	Ahead string `json:"ahead,omitempty"`
	// Destination is the node's backup.to. It is present only with Ahead or Found. A health response, which needs no
	// credentials, never names a bucket.
	Destination string `json:"destination,omitempty"`
	// Gone is true if the last backup is missing from the destination, or damaged.
	Gone bool `json:"gone,omitzero"`
	// OldShares is true if the key shares were replaced after the newest backup.
	OldShares bool `json:"old_shares,omitzero"`
	// Trouble says why the stored backups could not be checked, or why a backup outside the schedule failed.
	Trouble string `json:"trouble,omitempty"`
	// DeletionDenied is true if the node has lacked the permission to delete an expired backup for a day.
	DeletionDenied bool `json:"deletion_denied,omitzero"`
	// Local is true if the backup directory is on the same device as the node's data directory or root directory.
	Local bool `json:"local,omitzero"`
}
