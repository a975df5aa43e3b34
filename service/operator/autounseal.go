package operator

import (
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/seal/provider"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// bindAutoUnsealHandlers registers the auto-unseal operations. The auto-unseal keys are stored in the seal
// configuration and are covered by its MAC. A rekey replaces the whole configuration; see keepAutoUnseal.
func (c controls) bindAutoUnsealHandlers(all map[*kms.Operation]*gate.Handler) {
	all[kms.OpGetAutoUnseal] = gate.Read(nil, getAutoUnseal)
	all[kms.OpAddAutoUnseal] = gate.Write(nil, c.addAutoUnseal, replayAutoUnseal, gate.Fresh,
		gate.AuditResponse(autoUnsealAudit))
	all[kms.OpRemoveAutoUnseal] = gate.Write(nil, removeAutoUnseal, replayAutoUnseal,
		gate.AuditResponse(autoUnsealAudit))
}

func autoUnsealAudit(_ *gate.Request, a *ceremony.AutoUnsealAnswer) []audit.Pair {
	names := make([]string, len(a.Keys))
	for i, k := range a.Keys {
		names[i] = k.Name
	}
	return []audit.Pair{audit.List("keys", names)}
}

func autoUnsealKeyNames(c seal.Config) (all []string) {
	for _, w := range c.Wrappers {
		all = append(all, w.Name)
	}
	return all
}

func getAutoUnseal(r *gate.Request, _ *kms.Empty) (any, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	c, err := r.View.SealConfig()
	return autoUnsealAnswer(r, c), err
}

func replayAutoUnseal(r *gate.Request, _ *gate.Records) (any, error) {
	return getAutoUnseal(r, nil)
}

func autoUnsealAnswer(r *gate.Request, c seal.Config) *ceremony.AutoUnsealAnswer {
	a := &ceremony.AutoUnsealAnswer{Keys: []ceremony.AutoUnsealKey{}}
	for _, w := range c.Wrappers {
		a.Keys = append(a.Keys, ceremony.AutoUnsealKey{Name: w.Name, CreatedAt: kms.Time(w.Made),
			Void: w.Epoch != r.View.RestoreEpoch()})
	}
	return a
}

// AutoUnsealTerms returns the terms that share holders must approve before this node's auto-unseal provider is added.
// It returns an error if the node has no provider.
func (p *Parts) AutoUnsealTerms(r *gate.Request) (ceremony.Terms, error) {
	if p.Provider == nil {
		return ceremony.Terms{}, kms.Errorf(kms.CodeValidation, "This node has no auto-unseal provider configured: "+
			"set auto_unseal, or send the request to a node that has this setting.")
	}
	at := p.ProviderSetting
	if strings.HasPrefix(at, provider.SchemeExec) || strings.HasPrefix(at, provider.SchemeTPM) ||
		strings.HasPrefix(at, provider.SchemePeer) {
		at += " of " + r.NodeName() // The same setting refers to a different TPM or program on every node.
	}
	return ceremony.AutoUnsealTerms(at), nil
}

// addAutoUnseal asks this node's auto-unseal provider to encrypt a key that unseals the cluster, and stores the result
// in the seal configuration. The caller must supply a threshold of the key shares.
func (c controls) addAutoUnseal(r *gate.Request, q *ceremony.AddAutoUnsealRequest) (*gate.Change, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	terms, err := c.AutoUnsealTerms(r)
	if err != nil {
		return nil, err
	}
	shares, err := r.KeyShares(q.KeyShares, terms)
	if err != nil {
		return nil, err
	}
	present, err := r.View.SealConfig()
	if err != nil {
		return nil, err
	}
	barrier := r.View.Barrier()
	if err := barrier.Prove(present, shareStrings(shares)); err != nil {
		return nil, err
	}
	made, err := gate.Once(r, func() (*seal.Wrapper, error) {
		w, err := provider.Wrap(r.Ctx, c.Provider, barrier, present)
		if err != nil {
			return nil, kms.Errorf(kms.CodeUnavailable, "This node's auto-unseal provider failed to wrap a key: %s. "+
				"Nothing was changed.", kms.PrintableTo(err.Error(), 1024)).WithCause(err)
		}
		return &w, nil
	})
	if err != nil {
		return nil, err
	}
	if isOwnKey(r, made.Name) {
		return nil, kms.Errorf(kms.CodeValidation, "%s is a key in this cluster, so it is unavailable while the "+
			"cluster is sealed. Set auto_unseal to a key in another cluster.", made.Name)
	}
	made.Made, made.Epoch = r.LogNow(), r.View.RestoreEpoch()
	others := slices.DeleteFunc(slices.Clone(present.Wrappers), func(w seal.Wrapper) bool { return w.Name == made.Name })
	return putAutoUnsealKeys(r, "auto_unseal.added", append(others, *made))
}

// isOwnKey reports whether the provider's key with the given name belongs to this cluster.
func isOwnKey(r *gate.Request, name string) bool {
	ref, err := kms.ParseKeyRef(strings.TrimPrefix(name, provider.SchemeKMS))
	if err != nil || ref.ID == "" {
		return false
	}
	raw, err := kms.KeyIDBytes(ref.ID)
	return err == nil && r.View.KeyAnywhere(ref.Scope.Region, raw) != nil
}

func removeAutoUnseal(r *gate.Request, q *ceremony.RemoveAutoUnsealRequest) (*gate.Change, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	present, err := r.View.SealConfig()
	if err != nil {
		return nil, err
	}
	rest := slices.DeleteFunc(slices.Clone(present.Wrappers), func(w seal.Wrapper) bool { return w.Name == q.Name })
	if len(rest) == len(present.Wrappers) {
		return nil, kms.Errorf(kms.CodeNotFound,
			"The cluster has no such auto-unseal key. To list the keys, run 'lockstep operator auto-unseal'.")
	}
	return putAutoUnsealKeys(r, "auto_unseal.removed", rest)
}

func putAutoUnsealKeys(r *gate.Request, event string, all []seal.Wrapper) (*gate.Change, error) {
	present, err := r.View.SealConfig()
	if err != nil {
		return nil, err
	}
	next, err := r.View.Barrier().WithWrappers(present, all)
	if err != nil {
		return nil, err
	}
	body, err := next.Encode()
	if err != nil {
		return nil, err
	}
	c := &gate.Change{Event: event, Answer: autoUnsealAnswer(r, next)}
	c.Writes = append(c.Writes, r.View.PutSealConfig(body))
	return c, nil
}
