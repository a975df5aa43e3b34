package iam

import (
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/validate"
)

// Bootstrap holds the initial records of a cluster and the access key of its operator.
type Bootstrap struct {
	Writes      []fsm.Write
	AccessKeyID string
	Secret      secret.Bytes // The caller must wipe Secret.
}

// FirstRecords builds the operator account, its root and the root's access key when a cluster is initialized. The
// account id has 12 digits, and stamp is the creation time in Unix ms. The transaction is based on the state at the
// given Raft index. FirstRecords returns a CodeValidation error for a bad id, or an error from encrypting with b.
func FirstRecords(b *seal.Barrier, id string, stamp int64, index uint64) (*Bootstrap, error) {
	if err := validate.AccountID(id); err != nil {
		return nil, err
	}
	a, err := newAccount(id, "", true, stamp)
	if err != nil {
		return nil, err
	}
	first := &Bootstrap{AccessKeyID: a.credential.AccessKeyID, Secret: secret.Bytes(a.credential.Secret)}
	err = a.write(catalog.NewIDs(b), func(ref fsm.Ref, body any) error {
		w, err := catalog.Write(b, ref, index+1, body)
		first.Writes = append(first.Writes, w)
		return err
	})
	if err != nil {
		first.Secret.Wipe()
		return nil, err
	}
	return first, nil
}
