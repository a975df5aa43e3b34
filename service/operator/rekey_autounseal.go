package operator

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/seal/provider"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

const (
	questionRewrap = 11 // see gate.Table.QuestionHandlers

	// rewrapTimeout limits a node's calls to its provider. Clients wait 15 seconds for the rekey's response.
	rewrapTimeout = 8 * time.Second
)

// rewrapQuestion asks a member to wrap the new root key with its provider.
type rewrapQuestion struct {
	Index uint64      `cbor:"1,keyasint"` // log index at which the rekey is finished
	Old   seal.Config `cbor:"2,keyasint"` // the configuration that the rekey replaced
	Keys  []string    `cbor:"3,keyasint"` // the keys that worked in Old
}

// rewrapAnswer has neither a wrapper nor a failure if no old key is of the kind that the node is configured with.
type rewrapAnswer struct {
	Node    string        `cbor:"1,keyasint"`
	Wrapper *seal.Wrapper `cbor:"2,keyasint"`
	Failure string        `cbor:"3,keyasint"`
	Keys    []string      `cbor:"4,keyasint"` // the old keys that the node may have used
}

// keepAutoUnseal registers the keys in answer.AutoUnsealEnded again, once the rekey from old to next is applied, and
// updates answer. It continues if the caller leaves.
func (p *Parts) keepAutoUnseal(r *gate.Request, old, next seal.Config, answer *ceremony.RekeyFinishAnswer) {
	err := r.Aside(func(b *gate.Request) error {
		b.Ctx = context.WithoutCancel(b.Ctx)
		members, err := b.Cluster.Members(b.Ctx)
		if err != nil {
			return err
		}
		answers, err := p.askToRewrap(b, &rewrapQuestion{b.View.Index(), old, answer.AutoUnsealEnded})
		if err != nil {
			return err
		}
		_, err = b.Commit(b.Ctx, func() (*gate.Change, error) { return addRewrapped(b, next, answers) })
		if err != nil {
			return err
		}

		present, err := b.View.SealConfig()
		if err == nil {
			answer.AutoUnsealKept, answer.AutoUnsealEnded = splitByRegistered(answer.AutoUnsealEnded, present)
			explainEndedKeys(answer, members, answers)
		}
		return err
	})
	if err != nil {
		r.Logger.ErrorContext(r.Ctx, "the rekey is finished, but auto-unseal is off", "error", err)
	}
}

// askToRewrap returns the responses of the members, including this one, by name.
func (p *Parts) askToRewrap(r *gate.Request, q *rewrapQuestion) (map[string]rewrapAnswer, error) {
	var own rewrapAnswer
	var working sync.WaitGroup
	working.Go(func() { own = p.rewrap(r.Ctx, r.View.Barrier(), q) })

	answers := map[string]rewrapAnswer{}
	_, err := gate.AskMembersWithin(r, rewrapTimeout+time.Second, questionRewrap, q, func(a rewrapAnswer) bool {
		answers[a.Node] = a
		return true
	})
	working.Wait()
	answers[r.NodeName()] = own
	return answers, err
}

func (p *Parts) handleRewrapQuestion(ctx context.Context, s *gate.Gate, v *catalog.View, q *rewrapQuestion) (
	any, error) {
	if err := s.Catalog.WaitOpened(ctx, q.Index); err != nil { // The barrier then has the new root key.
		return nil, err
	}
	a := p.rewrap(ctx, v.Barrier(), q)
	a.Node = s.NodeName
	return &a, nil
}

func (p *Parts) rewrap(ctx context.Context, b *seal.Barrier, q *rewrapQuestion) (a rewrapAnswer) {
	a.Keys = slices.DeleteFunc(slices.Clone(q.Keys), func(name string) bool {
		return !provider.SameScheme(p.ProviderSetting, name)
	})
	if len(a.Keys) == 0 {
		return a
	}

	ctx, cancel := context.WithTimeout(ctx, rewrapTimeout)
	defer cancel()
	w, err := provider.Rewrap(ctx, p.Provider, b, q.Old)
	if err != nil {
		a.Failure = kms.PrintableTo(err.Error(), 1024)
	} else if !slices.Contains(a.Keys, w.Name) {
		a.Failure = "the provider's key " + w.Name + " was not added again after a restore"
	} else {
		a.Wrapper = &w
	}
	return a
}

// addRewrapped returns the change that stores one wrapper for each key in answers, or nil if there is nothing to store.
func addRewrapped(r *gate.Request, next seal.Config, answers map[string]rewrapAnswer) (*gate.Change, error) {
	present, err := r.View.SealConfig()
	if err != nil || present.SetID != next.SetID {
		return nil, err
	}

	var added []string
	for _, node := range slices.Sorted(maps.Keys(answers)) {
		a := answers[node]
		if a.Wrapper == nil || slices.Contains(autoUnsealKeyNames(present), a.Wrapper.Name) {
			continue
		}
		a.Wrapper.Epoch = r.View.RestoreEpoch()
		present.Wrappers = append(present.Wrappers, *a.Wrapper)
		added = append(added, a.Wrapper.Name)
	}
	if len(added) == 0 {
		return nil, nil
	}

	c, err := putAutoUnsealKeys(r, "auto_unseal.added", present.Wrappers)
	if err == nil {
		c.Audit = append(c.Audit, r.Event(kms.OpAddAutoUnseal.Name, audit.List("keys", added)))
	}
	return c, err
}

// splitByRegistered divides the names of auto-unseal keys into those that c has and the rest.
func splitByRegistered(names []string, c seal.Config) (registered, rest []string) {
	for _, name := range names {
		if slices.Contains(autoUnsealKeyNames(c), name) {
			registered = append(registered, name)
		} else {
			rest = append(rest, name)
		}
	}
	return registered, rest
}

// explainEndedKeys lists the members that may need an ended key. A key counts as unused only if none may.
func explainEndedKeys(answer *ceremony.RekeyFinishAnswer, members []kms.Member, answers map[string]rewrapAnswer) {
	ended := answer.AutoUnsealEnded
	var needed []string
	for _, m := range members {
		a, responded := answers[m.Name]
		if !responded {
			a = rewrapAnswer{Keys: ended, Failure: "it is sealed or down"}
		}
		mayNeed := slices.ContainsFunc(a.Keys, func(key string) bool { return slices.Contains(ended, key) })
		if a.Failure == "" || !mayNeed {
			continue
		}
		needed = append(needed, a.Keys...)
		answer.AutoUnsealFailures = append(answer.AutoUnsealFailures,
			ceremony.AutoUnsealFailure{Node: m.Name, APIAddr: m.APIAddr, Reason: a.Failure})
	}

	answer.AutoUnsealEnded = nil
	for _, key := range ended {
		if slices.Contains(needed, key) {
			answer.AutoUnsealEnded = append(answer.AutoUnsealEnded, key)
		} else {
			answer.AutoUnsealUnused = append(answer.AutoUnsealUnused, key)
		}
	}
}
