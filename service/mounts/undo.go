package mounts

import (
	"context"
	"errors"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/retention"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

type secretName struct {
	scope kms.Scope
	name  string
}

// hideUndoValues adds to c the writes that hide overwritten and deleted values, because c ends the KV version 1 mount
// that has kept them from readers. If one transaction cannot hold the writes, they are committed first.
func hideUndoValues(r *gate.Request, c *gate.Change, m *kms.Mount, since int64) error {
	var all []secretName
	for _, region := range r.Regions() {
		scope := kms.Scope{Account: m.Account, Region: region}
		names, err := r.View.SecretsWithHistory(scope, m.Path)
		if err != nil {
			return err
		}
		for _, name := range names {
			all = append(all, secretName{scope, name})
		}
	}
	if rest, err := hideBatch(r, c, all, since); err != nil || len(rest) == 0 {
		return err
	}
	return &gate.NeedsCreate{
		Refusal: kms.Errorf(kms.CodeUnavailable, "The KV version 1 mount %s/ cannot be changed yet, because the "+
			"change would expose overwritten and deleted values. Lockstep is hiding those values first. Try "+
			"again.", m.Path),
		Make: func(ctx context.Context) error { return hideInBatches(ctx, r, m, all, since) },
	}
}

func hideInBatches(ctx context.Context, r *gate.Request, m *kms.Mount, names []secretName, since int64) (err error) {
	for err == nil && len(names) > 0 {
		var rest []secretName
		_, err = r.CommitAsCaller(ctx, func() (*gate.Change, error) {
			rest = nil
			now, err := lookUp(r, m.Path)
			if err != nil || !now.Version1 || now.Version1Since != m.Version1Since {
				return nil, nil // The gate decides the request again.
			}
			c := &gate.Change{Event: "secret.hidden"}
			if rest, err = hideBatch(r, c, names, since); err != nil || len(c.Writes) == 0 {
				return nil, err
			}
			mount := audit.Resource{ARN: arnOf(r, m.Path), AccountID: m.Account, Type: typeMount}
			c.Audit = append(c.Audit, r.StateChanged(c, mount))
			return c, nil
		})
		names = rest
	}
	return err
}

// hideBatch adds as many writes to c as fit in a transaction, and returns the names that it did not reach.
func hideBatch(r *gate.Request, c *gate.Change, names []secretName, since int64) ([]secretName, error) {
	ids := r.View.IDs()
	size := 0
	for i, n := range names {
		s, err := r.View.Secret(n.scope, n.name)
		switch {
		case errors.Is(err, catalog.ErrNotFound):
			continue
		case err != nil:
			return nil, err
		case !retention.HideUndoValues(s, since, r.LogNow()):
			continue
		case len(c.Writes) >= fsm.MaxWrites/2 || size > fsm.MaxCommand/4:
			return names[i:], nil
		}
		if err := c.Put(r, ids.Secret(n.scope, n.name), s, ids.SecretsOf(n.scope.Account)); err != nil {
			return nil, err
		}
		size += len(c.Writes[len(c.Writes)-1].Body)
	}
	return nil, nil
}
