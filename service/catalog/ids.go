package catalog

import (
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/service/catalog/recordid"
)

// IDs gives records and scopes their ids.
type IDs = recordid.IDs

// NewIDs returns the ids of the barrier's cluster, for who has no View yet.
func NewIDs(b *seal.Barrier) IDs { return recordid.New(b) }
