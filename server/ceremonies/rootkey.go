package ceremonies

import (
	"context"

	"github.com/lockstep-kms/lockstep/api/sys"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/server/kmserr"
)

// RootAccessKey replaces the access keys of the operator account's root. It calls begin once the shares are proved.
func (n *Node) RootAccessKey(ctx context.Context, given []kms.SensitiveString, begin func() error) (
	*sys.RootAccessKeyAnswer, error) {
	if len(given) > seal.MaxShares {
		return nil, kms.Errorf(kms.CodeValidation, "A set has at most %d key shares.", seal.MaxShares)
	}
	given, spend, err := n.redeemTicket(ctx, given, ceremony.RootAccessKeyTerms(n.Config.OperatorAccountID))
	if err != nil {
		return nil, err
	}
	id, sec, err := n.Service.NewRootAccessKey(ctx, n.Config.OperatorAccountID, shareTexts(given), begin)
	if err != nil {
		return nil, kmserr.From(err)
	}
	defer sec.Wipe()
	spend()
	return &sys.RootAccessKeyAnswer{AccessKeyID: id, SecretAccessKey: kms.SensitiveString(sec)}, nil
}

func shareTexts(given []kms.SensitiveString) []string {
	shares := make([]string, len(given))
	for i, s := range given {
		shares[i] = string(s)
	}
	return shares
}
