package keys

import (
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/paging"
)

// SharedKeysRequest is the AWS door's request for ListKeys, if it asks only for the keys that other accounts share
// through AWS Resource Access Manager. There are no such keys.
type SharedKeysRequest kms.ListRequest

func listSharedKeys(r *gate.Request, q *SharedKeysRequest) (any, error) {
	gate.NoteList(r, "resourceOwners", []string{"OTHER_ACCOUNTS_VIA_RAM"})
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	if q.Marker != "" {
		return nil, paging.ErrMarker()
	}
	return &kms.ListKeysAnswer{}, nil
}
