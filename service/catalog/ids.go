package catalog

import (
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/service/catalog/recordid"
)

// IDs derives the ids of records and scopes.
type IDs = recordid.IDs

// NewIDs returns the IDs of the barrier's cluster. It is for callers that have no View yet.
func NewIDs(b *seal.Barrier) IDs { return recordid.New(b) }
