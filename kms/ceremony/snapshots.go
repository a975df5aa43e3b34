package ceremony

import (
	"io"
	"time"

	"github.com/lockstep-kms/lockstep/kms/redact"
)

// StagedBytes is how much of a backup's state each StageSnapshotRequest has, but the last one.
const StagedBytes = 5 * 128_000

type (
	// SaveSnapshotRequest asks for a backup.
	SaveSnapshotRequest struct {
		// The file name of a state that a restore has saved, to get that backup in place of a new one.
		PreviousState string `json:"-" query:"previous_state" is:"noted,PreviousState"`
	}

	// SnapshotAnswer is a backup, as a stream: it can be larger than memory.
	SnapshotAnswer struct {
		Content func(io.Writer) error `json:"-"`
	}

	// StageSnapshotRequest brings one part of a backup's state to the cluster, where nothing reads it before it is restored. Parts may come
	// in any order, and again.
	StageSnapshotRequest struct {
		Stage     string                 `json:"stage" is:"required,noted,StageID"` // 32 hexadecimal digits, chosen at random
		Part      int                    `json:"part,omitempty" is:"noted"`         // from 0
		Data      []byte                 `json:"data" is:"required"`
		InitToken redact.SensitiveString `json:"init_token,omitempty"` // of the node's configuration, while the cluster has no keys
	}

	// RestoreSnapshotRequest puts a staged state in the place of the cluster's. All nodes are sealed then, and open with the backup's shares.
	RestoreSnapshotRequest struct {
		Stage     string                   `json:"stage" is:"required,noted,StageID"`
		Parts     int                      `json:"parts" is:"noted"`                   // how many were staged
		Proof     []byte                   `json:"proof" is:"required"`                // the manifest and its MAC
		KeyShares []redact.SensitiveString `json:"key_shares" is:"required,KeyShares"` // a threshold of its own
		// Restore, whatever is lost or comes back.
		Revive bool `json:"revive,omitempty" is:"noted"`
		// Restore if it does only what an earlier answer has listed: the list of that answer.
		Agreed string `json:"agreed,omitempty" is:"noted,RevivedList"`
		// Do everything but the restore, and forget what was staged.
		Drill bool `json:"drill,omitempty" is:"noted"`
		// The token of the node's configuration, while the cluster has no keys.
		InitToken redact.SensitiveString `json:"init_token,omitempty"`
	}

	// RestoreSnapshotAnswer says what was restored, or would be. If something would be lost or come back, nothing is
	// restored until the request agrees (Agreed, Revive).
	RestoreSnapshotAnswer struct {
		Restored   bool      `json:"restored"`
		ClusterID  string    `json:"cluster_id"`
		Index      uint64    `json:"index"` // of the last change in the backup
		At         time.Time `json:"at"`    // when that was made
		Keys       int       `json:"keys"`
		Unreadable int       `json:"unreadable,omitempty"` // records that do not open; their objects are not available
		Revived    []Revived `json:"revived,omitempty"`    // at most 1,000
		Others     int       `json:"others,omitempty"`     // how many more there are
		List       string    `json:"list,omitempty"`       // stands for all that comes back or is lost; see agreed

		// What the cluster has and the backup lacks; at most 1,000.
		Lost []Difference `json:"lost,omitempty"`
		// How many more are lost.
		OthersLost int `json:"others_lost,omitempty"`
		// The path of the backup in which the replaced state was saved. The shares from before the restore open it.
		PreviousState string `json:"previous_state,omitempty"`
		// The node that has that file.
		PreviousStateNode string `json:"previous_state_node,omitempty"`
		// When that node removes the file.
		PreviousStateUntil *time.Time `json:"previous_state_until,omitempty"`
	}

	// Revived is something that was taken away since the backup was made and that a restore brings back.
	Revived struct {
		What string `json:"what"` // "key", "access key", ...
		Name string `json:"name"`
		How  string `json:"how"` // "is enabled again", ...
	}
)

// BackupAnswer says how scheduled backups are, as far as a node knows.
type BackupAnswer struct {
	Made           *time.Time `json:"made,omitempty"` // when the newest one was; nil when there is none
	Bytes          int64      `json:"bytes"`
	OverdueSeconds float64    `json:"overdue_seconds"`   // for how long a newer one has been due
	Failure        string     `json:"failure,omitempty"` // why the last attempt failed, unless a backup was made since

	// AwaitsRelease says that the cluster was restored, and makes no backups before it is released.
	AwaitsRelease bool `json:"awaits_release,omitempty"`
	// Found is how many backups a node that is not initialized has found where its own would go.
	Found int `json:"found,omitempty"`
	// VersionsUnseen says that the bucket has versions which the node cannot list, so removed backups may remain.
	VersionsUnseen bool `json:"versions_unseen,omitempty"`
}
