package server

import (
	"context"

	"github.com/lockstep-kms/lockstep/api/sys"
	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal"
)

// RootAccessKey implements sys.Node. The caller needs no identity, because anyone with a threshold of the shares could
// read every record anyway.
func (n *node) RootAccessKey(ctx context.Context, who sys.Caller, given []kms.SensitiveString) (*sys.RootAccessKeyAnswer, error) {
	rec := n.newCallRecord(ctx, who, eventRootAccessKey, audit.Int("keyShares", int64(len(given))))
	if err := n.audit.Healthy(); err != nil {
		return nil, err
	}
	answer, err := n.rootAccessKey(ctx, given)
	if err == nil {
		rec.Response = []audit.Pair{{Key: "accessKeyId", Value: answer.AccessKeyID}}
	}
	if err := n.finishRecord(ctx, rec, err); err != nil {
		return nil, err
	}
	return answer, nil
}

func (n *node) rootAccessKey(ctx context.Context, given []kms.SensitiveString) (*sys.RootAccessKeyAnswer, error) {
	if len(given) > seal.MaxShares {
		return nil, kms.Errorf(kms.CodeValidation, "A set has at most %d key shares.", seal.MaxShares)
	}
	given, spend, err := n.redeemTicket(ctx, given, ceremony.RootAccessKeyTerms(n.cfg.OperatorAccountID))
	if err != nil {
		return nil, err
	}
	id, sec, err := n.service.NewRootAccessKey(ctx, n.cfg.OperatorAccountID, shareTexts(given))
	if err != nil {
		return nil, kmsError(err)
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
