package ceremony

import (
	"time"

	"github.com/lockstep-kms/lockstep/kms/redact"
)

type (
	// MergeSnapshotRequest adds to the cluster the keys, key versions and secret versions that exist only in a backup.
	// The backup must have been uploaded (staged) first. No key or value is ever replaced. The merge takes place only
	// if the request confirms it with Yes or Agreed.
	MergeSnapshotRequest struct {
		Stage string `json:"stage" is:"required,noted,StageID"`
		// The number of parts in which the backup was uploaded.
		Parts int `json:"parts" is:"noted"`
		// The backup's manifest and its MAC.
		Proof []byte `json:"proof" is:"required"`
		// Whether the backup was made from a stopped node's data directory. The manifest of such a backup has no valid
		// MAC.
		Unsigned bool `json:"unsigned,omitempty" is:"noted"`
		// A threshold of the key shares that decrypt the backup.
		KeyShares []redact.SensitiveString `json:"key_shares" is:"required,KeyShares"`
		// Merge only these keys and the secrets that they encrypt, even if they were destroyed on purpose. A key is
		// named by its id, its ARN, or an alias that it has in the backup.
		Keys []string `json:"keys,omitempty" is:"noted,MergedNames"`
		// Merge only these secrets, even if they were destroyed on purpose. A secret is named by its name or ARN.
		Secrets []string `json:"secrets,omitempty" is:"noted,MergedNames"`
		// Treat the backup as a rejoin treats a site: repeat its revocations, and bring keys back in their state. The
		// backup must be of nodes that a failover or recovery went on without.
		RepeatRevocations bool `json:"repeat_revocations,omitempty" is:"noted"`
		// Report the objects that would be added without adding them, and discard the uploaded backup.
		DryRun bool `json:"dry_run,omitempty" is:"noted"`
		// Confirm the merge regardless of the objects that it adds.
		Yes bool `json:"yes,omitempty" is:"noted"`
		// The value of `list` in an earlier response. The merge proceeds only if it adds exactly the objects listed in
		// that response.
		Agreed string `json:"agreed,omitempty" is:"noted,RevivedList"`
	}

	// MergeSnapshotAnswer lists the objects that a merge added or would add.
	MergeSnapshotAnswer struct {
		Merged      bool         `json:"merged"`                 // whether the merge was carried out
		ClusterID   string       `json:"cluster_id"`             // the cluster that made the backup
		At          time.Time    `json:"at"`                     // when the last change in the backup was made
		Added       []Difference `json:"added"`                  // the objects added from the backup, at most 1,000
		OthersAdded int          `json:"others_added,omitempty"` // the number of added objects that are not listed
		// the objects that are not merged, with the reasons; at most 1,000
		Left       []Difference `json:"left"`
		OthersLeft int          `json:"others_left,omitempty"` // the number of unmerged objects that are not listed
		// the revocations of the backup that the merge repeats, at most 1,000
		Repeated       []Difference `json:"repeated,omitempty"`
		OthersRepeated int          `json:"others_repeated,omitempty"` // the number of those that are not listed
		// the revocations of the backup that the cluster still lacks after the merge
		Missing []Difference `json:"missing,omitempty"`
		// The changes in the backup that the cluster still lacks, including those in `missing`; at most 1,000. They
		// have an ID if the merge stores them as open items.
		Open       []OpenItem `json:"open,omitempty"`
		OthersOpen int        `json:"others_open,omitempty"` // the number of those that are not listed
		// whether key material or values that nobody destroyed are among the objects that are not merged
		Incomplete bool `json:"incomplete,omitempty"`
		// the number of records in the backup that cannot be decrypted
		Unreadable int `json:"unreadable,omitempty"`
		// List is a token that identifies the full set of added objects. Send it as `agreed` to confirm the merge.
		List string `json:"list,omitempty"`
	}

	// Difference is an object that differs between a backup and the cluster, together with the effect of the restore or
	// merge on it.
	Difference struct {
		What string `json:"what"` // the kind of object, such as "key" or "secret"
		Name string `json:"name"` // the object's ID, name or ARN
		How  string `json:"how"`  // the effect of the restore or merge on the object
		// Code is "pending_deletion" for a key that is complete but is to be deleted, and "disabled" for one that is
		// recovered in that state.
		Code string `json:"code,omitempty"`
		Undo string `json:"undo,omitempty"` // the end of How, if that says how to undo the effect
	}
)

// The values of Difference.Code.
const (
	DifferencePendingDeletion = "pending_deletion"
	DifferenceDisabled        = "disabled"
)
