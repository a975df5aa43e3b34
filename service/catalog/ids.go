package catalog

import (
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/service/catalog/recordid"
)

// IDs derives the ids of records and scopes. A scope is a group of records that a transaction can guard as a whole.
type IDs = recordid.IDs

// NewIDs returns the IDs that derive from the keys in b. It is for callers that have no View yet.
func NewIDs(b *seal.Barrier) IDs { return recordid.New(b) }
