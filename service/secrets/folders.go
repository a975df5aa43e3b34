package secrets

import (
	"iter"

	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/paging"
	"github.com/lockstep-kms/lockstep/service/vaultrules"
)

// listFolder serves the Vault door's listing of one folder.
func listFolder(r *gate.Request, q *paging.FolderRequest) (any, error) {
	r.ReplaceNote("delimiter", "/")
	noteFolder(r, q.Prefix)
	if err := allow(r, r.Op, q.Prefix); err != nil {
		return nil, err
	}
	after, skip := "", len(q.Prefix)
	if q.After != "" {
		after = q.Prefix + q.After
	}
	var names iter.Seq[string]
	var err error
	if vaultrules.Of(r).View.KVVersion1 {
		names, err = r.View.NamesWithValues(r.Scope, q.Prefix, after)
	} else {
		names, err = r.View.LiveNames(r.Scope, q.Prefix, after)
	}
	if err != nil {
		return nil, err
	}
	return &paging.Names{All: func(yield func(string) bool) {
		for name := range names {
			if !yield(name[skip:]) {
				return
			}
		}
	}}, nil
}
