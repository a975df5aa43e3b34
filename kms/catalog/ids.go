package catalog

import (
	"github.com/lockstep-kms/lockstep/kms/catalog/names"
	"github.com/lockstep-kms/lockstep/seal"
)

// IDs gives records and scopes their ids.
type IDs = names.IDs

// NewIDs returns the ids of the barrier's cluster, for who has no View yet.
func NewIDs(b *seal.Barrier) IDs { return names.New(b) }
