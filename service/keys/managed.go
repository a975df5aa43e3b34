package keys

import (
	"context"
	"errors"
	"strings"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// A managed key is created when an alias of the form alias/aws/NAME is first used in an account and region. Managed
// keys rotate yearly and on demand. Callers cannot change them in any other way; beginKeyChange enforces this.

// SecretsAlias is the alias of the managed key that encrypts secrets by default.
const SecretsAlias = kms.ManagedAliasPrefix + "kv"

// managedName matches the NAME part of a managed alias, which has the form of a service name.
var managedName = text.Pattern(`^[a-z0-9]([a-z0-9-]{0,30}[a-z0-9])?$`)

// CreatesManagedKey returns an option for an operation that may name an alias of the form alias/aws/NAME. If that alias
// does not exist yet, the operation creates it and its key, provided that the caller may perform action on the key.
func CreatesManagedKey(action string) gate.Option {
	return func(u *gate.Handler) {
		u.OnMissingAlias = func(r *gate.Request, alias string, refusal error) error {
			name, managed := strings.CutPrefix(alias, kms.ManagedAliasPrefix)
			if !managed || !managedName().MatchString(name) {
				return refusal
			}
			return &gate.NeedsCreate{Refusal: refusal, Make: func(ctx context.Context) error {
				return createManagedKey(r, ctx, action, alias)
			}}
		}
	}
}

// ManagedKey returns the key of a managed alias (alias/aws/NAME). It checks no permissions, so the request must already
// be authorized. If the key does not exist yet, the error is a *gate.NeedsCreate.
func ManagedKey(r *gate.Request, alias string) (*catalog.Key, error) {
	k, _, err := r.LookUp(r.Scope, kms.KeyRef{Alias: alias})
	if errors.Is(err, catalog.ErrNotFound) {
		err = &gate.NeedsCreate{Refusal: err, Make: func(ctx context.Context) error {
			return createManagedKey(r, ctx, "", alias)
		}}
	}
	return k, err
}

// planManagedKey returns the change that creates a managed alias (alias/aws/NAME) and its key. If action is not empty,
// it checks that the caller may perform that action on the new key.
func planManagedKey(r *gate.Request, action, alias string) (*gate.Change, error) {
	k, err := newKey(r, &kms.CreateKeyRequest{Description: "Default key of " + alias + "."})
	if err != nil {
		return nil, err
	}
	now := r.LogNow()
	k.Managed = alias
	k.Rotation = startSchedule(kms.Rotation{Period: defaultRotationDays}, now)
	if action != "" {
		made := &catalog.Key{Key: *k, ARN: kms.ARN(r.Partition, k.Scope, "key/"+k.ID)}
		err = r.Allow(&auth.Query{Action: action, Resource: made.ARN, ResourceAccount: k.Scope.Account,
			Key: true, Policy: r.View.DefaultPolicy(k.Scope.Account).Policy()}, gate.Facts{Key: made, Alias: alias})
		if err != nil {
			return nil, err
		}
	}
	ids := r.View.IDs()
	managed := ids.ManagedAliasesOf(k.Scope)
	c := &gate.Change{Event: "key.created", Answer: Metadata(r, k), BeyondLimit: alias == SecretsAlias}
	if alias != SecretsAlias {
		err := r.RequireBelow(managed, limits.ManagedKeys, "This region of the account")
		if err != nil {
			return nil, err
		}
	}
	if r.DryRun && alias != SecretsAlias {
		return nil, gate.OrDryRun(r.CheckRoom(k.Scope.Account))
	}
	if r.DryRun {
		return nil, gate.ErrDryRun()
	}
	if err := writeNewKey(r, c, k); err != nil {
		return nil, err
	}
	return c, c.Put(r, ids.Alias(k.Scope, alias), &kms.Alias{Schema: 1, Scope: k.Scope, Name: alias, KeyID: k.ID, Created: now, Updated: now},
		ids.AliasesOf(k.Scope, k.ID), managed)
}

// createManagedKey creates the key of a managed alias, unless a concurrent request has already created it.
func createManagedKey(r *gate.Request, ctx context.Context, action, alias string) error {
	_, err := r.CommitAsCaller(ctx, func() (*gate.Change, error) {
		if _, err := r.View.Alias(r.Scope, alias); err == nil {
			return nil, nil
		}
		c, err := planManagedKey(r, action, alias)
		if err == nil {
			arn := c.Answer.(*kms.KeyAnswer).Key.ARN
			c.Audit = append(c.Audit, r.ResourceEvent(kms.OpCreateKey.Name, r.Scope, gate.TypeKey, arn))
			err = r.CheckSecondSite(ctx)
		}
		return c, err
	})
	if k, _, missing := r.LookUp(r.Scope, kms.KeyRef{Alias: alias}); err == nil && missing == nil {
		return awaitNewKey(r, k)
	}
	return err
}
