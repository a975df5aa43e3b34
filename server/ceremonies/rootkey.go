package ceremonies

import (
	"cmp"
	"context"
	"strings"

	"github.com/lockstep-kms/lockstep/api/sys"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/server/kmserr"
)

// RootAccessKey replaces the access keys of an account's root. It calls begin once the shares are proved.
func (n *Node) RootAccessKey(ctx context.Context, q *sys.RootAccessKeyRequest, begin func() error) (
	*sys.RootAccessKeyAnswer, error) {
	if len(q.KeyShares) > seal.MaxShares {
		return nil, kms.Errorf(kms.CodeValidation, "A set can have at most %d key shares.", seal.MaxShares)
	}
	account, err := n.rootAccount(q.Account)
	if err != nil {
		return nil, err
	}
	given, spend, err := n.redeemTicket(ctx, q.KeyShares, ceremony.RootAccessKeyTerms(account))
	if err != nil {
		return nil, err
	}
	id, sec, err := n.Service.NewRootAccessKey(ctx, account, shareTexts(given), begin)
	if err != nil {
		return nil, kmserr.From(err)
	}
	defer sec.Wipe()
	spend()
	return &sys.RootAccessKeyAnswer{AccessKeyID: id, SecretAccessKey: kms.SensitiveString(sec)}, nil
}

// rootAccount validates a requested account ID. It does not reveal whether the account exists.
func (n *Node) rootAccount(id string) (string, error) {
	if id != "" && (len(id) != 12 || strings.Trim(id, "0123456789") != "") {
		return "", kms.Errorf(kms.CodeValidation, "An account ID must have 12 digits. See 'lockstep account list'.")
	}
	return cmp.Or(id, n.Config.OperatorAccountID), nil
}

func shareTexts(given []kms.SensitiveString) []string {
	shares := make([]string, len(given))
	for i, s := range given {
		shares[i] = string(s)
	}
	return shares
}
