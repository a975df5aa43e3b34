package operator

import (
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/seal/recipient"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// RekeyTerms describes a rekey for the share holders who must approve it. It rejects a rekey that cannot start, so that
// shares are not collected in vain.
func RekeyTerms(r *gate.Request, q *ceremony.RekeyRequest) (ceremony.Terms, error) {
	if err := checkRekey(r, q); err != nil {
		return ceremony.Terms{}, err
	}
	if err := checkCanRekey(r); err != nil {
		return ceremony.Terms{}, err
	}
	present, err := r.View.SealConfig()
	if err == nil {
		err = seal.Params{Shares: q.Shares, Threshold: q.Threshold, AllowSingle: present.Threshold == 1}.Check()
	}
	if err != nil {
		return ceremony.Terms{}, err
	}
	all, err := recipient.Parse(q.Recipients)
	names := make([]string, len(all))
	for i, to := range all {
		names[i] = to.Name
	}
	return ceremony.RekeyTerms(q.Threshold, q.Shares, q.SharesOnly, names), err
}

// FinishTerms is like RekeyTerms, for finishing the pending rekey.
func FinishTerms(r *gate.Request, p *ceremony.PendingRekey, discard bool) (ceremony.Terms, error) {
	if discard {
		return ceremony.DiscardTerms(p), checkCanDiscard(r, p)
	}
	if r.View.Discard().Pending() && !p.SharesOnly { // Its sessions would end without notice.
		return ceremony.Terms{}, kms.Errorf(kms.CodeConflict, "The last rekey has not dropped its old keyring yet, "+
			"so this one must discard the keyring too. Add --discard-old-keyring.")
	}
	return ceremony.FinishTerms(p), nil
}

// PendingRekey returns the rekey in progress and the seal configuration of its shares.
func PendingRekey(v *catalog.View) (*ceremony.PendingRekey, seal.Config, error) {
	pending, next, err := readRekey(v)
	if err != nil {
		return nil, next, err
	}
	return describePendingRekey(pending, next), next, nil
}

// rekeyCollections lists the ceremonies that are still collecting key shares to begin or finish a rekey.
func (c controls) rekeyCollections(r *gate.Request) []ceremony.Collection {
	if c.Collections == nil {
		return nil
	}
	return c.Collections.Collections(r.Ctx, ceremony.KindRekey, ceremony.KindRekeyFinish)
}

// cancelCollections wipes the shares that were collected for a rekey, and reports whether there were any.
func (c controls) cancelCollections(r *gate.Request) (bool, error) {
	return gate.Once(r, func() (bool, error) {
		all := c.rekeyCollections(r)
		for _, one := range all {
			if _, err := c.Collections.Cancel(r.Ctx, one.ID); err != nil && kms.CodeOf(err) != kms.CodeNotFound {
				return false, err
			}
		}
		return len(all) > 0, nil
	})
}
