package ceremony

import (
	"time"

	"github.com/lockstep-kms/lockstep/kms/redact"
)

type (
	// MergeSnapshotRequest adds the keys, key versions and secret versions of a staged backup that the cluster lacks.
	// Nothing is removed or overwritten. Nothing is added until the request agrees, by Yes or Agreed.
	MergeSnapshotRequest struct {
		Stage string `json:"stage" is:"required,noted,StageID"`
		// How many parts were staged.
		Parts int `json:"parts" is:"noted"`
		// The backup's manifest and its MAC.
		Proof []byte `json:"proof" is:"required"`
		// The backup was made from a stopped node's data directory, so its manifest has no valid MAC.
		Unsigned bool `json:"unsigned,omitempty" is:"noted"`
		// A threshold of the key shares that open the backup.
		KeyShares []redact.SensitiveString `json:"key_shares" is:"required,KeyShares"`
		// Merge only these keys and the secrets under them, even if they were destroyed on purpose. A key is named by
		// its id, its ARN, or an alias that it has in the backup.
		Keys []string `json:"keys,omitempty" is:"noted,MergedNames"`
		// Merge only these secrets, even if they were destroyed on purpose. A secret is named by its name or ARN.
		Secrets []string `json:"secrets,omitempty" is:"noted,MergedNames"`
		// Say what would be added, add nothing, and forget what was staged.
		DryRun bool `json:"dry_run,omitempty" is:"noted"`
		// Merge, whatever is added.
		Yes bool `json:"yes,omitempty" is:"noted"`
		// Merge if it adds exactly what an earlier answer has listed: the list of that answer.
		Agreed string `json:"agreed,omitempty" is:"noted,RevivedList"`
	}

	// MergeSnapshotAnswer says what a merge has added, or would add.
	MergeSnapshotAnswer struct {
		Merged      bool         `json:"merged"`                 // the merge was carried out
		ClusterID   string       `json:"cluster_id"`             // the cluster that made the backup
		At          time.Time    `json:"at"`                     // when the last change in the backup was made
		Added       []Difference `json:"added"`                  // what comes from the backup; at most 1,000
		OthersAdded int          `json:"others_added,omitempty"` // how many more come
		Left        []Difference `json:"left"`                   // what stays in the backup, and why; at most 1,000
		OthersLeft  int          `json:"others_left,omitempty"`  // how many more stay there
		Unreadable  int          `json:"unreadable,omitempty"`   // records of the backup that do not open
		List        string       `json:"list,omitempty"`         // stands for all that is added; see agreed
	}

	// Difference is one object in which a backup and the cluster differ, and what becomes of it.
	Difference struct {
		What string `json:"what"` // the kind of object, such as "key" or "secret"
		Name string `json:"name"` // its id, name or ARN
		How  string `json:"how"`  // what becomes of it
	}
)
