package keys

import (
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// resetKeyPolicy gives a key the default policy, regardless of what its current policy allows. The request must instead
// carry a threshold of key shares. This gives the share holders no new power, because they could read the key from a
// backup anyway. The reset writes the same records as PutKeyPolicy, so it works at every format level.
func resetKeyPolicy(r *gate.Request, q *kms.ResetKeyPolicyRequest) (*gate.Change, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	k, err := keyToReset(r, r.Key)
	if err != nil {
		return nil, err
	}
	r.NoteResource(k.ARN, gate.TypeKey)
	shares, err := r.KeyShares(q.KeyShares, ceremony.ResetTerms(k.ARN))
	if err != nil {
		return nil, err
	}
	if err := r.ProveShares(shares); err != nil {
		return nil, err
	}
	c := &gate.Change{Event: "policy.changed"}
	changed, answer := k.Key, resetAnswer(r, &k.Key)
	var old string
	if !k.DefaultPolicy {
		old = k.Policy.Document.Text
		answer.PreviousPolicy = k.Policy.Document.Shown(r.View, k.Scope.Account)
	}
	if err := writePolicy(r, c, &changed, old, kms.Policy{}); err != nil {
		return nil, err
	}
	c.Answer = answer
	return finishKeyChange(r, c, &changed)
}

// ResetTerms describes a reset of a key's policy. The holders of key shares agree to these terms when they submit their
// shares. r must be a request in the operator account.
func ResetTerms(r *gate.Request, key string) (ceremony.Terms, error) {
	ref, err := r.ParseKey(key)
	if err != nil {
		return ceremony.Terms{}, err
	}
	k, err := keyToReset(r, ref)
	if err != nil {
		return ceremony.Terms{}, err
	}
	return ceremony.ResetTerms(k.ARN), nil
}

// keyToReset finds a key in any account. An alias name is resolved in the request's account. A bare key id is looked up
// in that account first, and then in all others.
func keyToReset(r *gate.Request, ref kms.KeyRef) (*catalog.Key, error) {
	s := r.Scope
	if ref.Scope.Account != "" {
		s.Account = ref.Scope.Account
	}
	k, _, err := r.LookUp(s, ref)
	if err != nil && ref.Scope.Account == "" && ref.Alias == "" {
		if raw, malformed := kms.KeyIDBytes(ref.ID); malformed == nil {
			if other := r.View.KeyAnywhere(s.Region, raw); other != nil && other.ID == ref.ID {
				k, err = other, nil
			}
		}
	}
	switch {
	case err != nil:
		return nil, gate.NotFound(err, "There is no such key in the region %s. For an alias in another account, "+
			"specify its ARN. For another region, use --region.", kms.Printable(s.Region))
	case k.Managed != "":
		return nil, kms.Errorf(kms.CodeUnsupported, "%s is a managed key, so its policy cannot be changed.", k.ARN)
	case k.Destroying:
		return nil, kms.Errorf(kms.CodeInvalidState, "%s is being destroyed.", k.ARN)
	}
	return k, nil
}

func resetAnswer(r *gate.Request, k *kms.Key) *kms.ResetKeyPolicyAnswer {
	arn := kms.ARN(r.Partition, k.Scope, "key/"+k.ID)
	return &kms.ResetKeyPolicyAnswer{KeyID: arn, KeyState: k.StateAt(r.LogNow()), DeletionDate: deletionDate(r, k)}
}

func deletionDate(r *gate.Request, k *kms.Key) *time.Time { return Metadata(r, k).Key.DeletionDate }

func replayedReset(r *gate.Request, rs *gate.Records) (*kms.Key, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	k, err := gate.Record[kms.Key](rs, fsm.KindKey)
	if err == nil {
		noteKeyResource(r, k)
	}
	return k, err
}
