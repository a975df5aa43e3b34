package keys

import (
	"context"
	"errors"
	"regexp"
	"strings"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// Managed keys come into being when an alias/aws/NAME of an account and region is used for the first time.
// They rotate yearly. Nobody can disable or delete them, or change their description: begin refuses it.

// managedName is what a managed alias is called: as a service is.
var managedName = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]{0,30}[a-z0-9])?$`)

// Makes declares that the operation creates a managed alias's key on first use, if the caller may perform action on that key.
func Makes(action string) gate.Option {
	return func(u *gate.Handler) {
		u.First = func(r *gate.Request, alias string, refusal error) error {
			name, managed := strings.CutPrefix(alias, kms.ManagedAliasPrefix)
			if !managed || !managedName.MatchString(name) {
				return refusal
			}
			return &gate.NeedsCreate{Refusal: refusal, Make: func(ctx context.Context) error { return makeManaged(r, ctx, action, alias) }}
		}
	}
}

// Managed returns the key of a managed alias for an operation that has authorized the caller in its own way. Before the first use the error
// is a *gate.Unmade.
func Managed(r *gate.Request, alias string) (*catalog.Key, error) {
	k, _, err := r.LookUp(r.Scope, kms.KeyRef{Alias: alias})
	if errors.Is(err, catalog.ErrNotFound) {
		err = &gate.NeedsCreate{Refusal: err, Make: func(ctx context.Context) error { return makeManaged(r, ctx, "", alias) }}
	}
	return k, err
}

// managedKey decides on making the key of a managed alias, if that key's policy will allow the caller the action, or if there is no action.
func managedKey(r *gate.Request, action, alias string) (*gate.Change, error) {
	k, err := newKey(r, &kms.CreateKeyRequest{Description: "Default key of " + alias + "."})
	if err != nil {
		return nil, err
	}
	now := r.LogNow()
	k.Managed = alias
	k.Rotation = &kms.Rotation{Period: defaultRotation, Next: nextRotation(now, defaultRotation)}
	if action != "" {
		made := &catalog.Key{Key: *k, ARN: kms.ARN(r.Partition, k.Scope, "key/"+k.ID)}
		err = r.Allow(&auth.Query{Action: action, Resource: made.ARN, ResourceAccount: k.Scope.Account,
			Key: true, Policy: r.View.DefaultPolicy(k.Scope.Account).Policy()}, gate.Facts{Key: made, Alias: alias})
		if err != nil {
			return nil, err
		}
	}
	ids := r.View.IDs()
	managed := ids.ManagedOf(k.Scope)
	c := &gate.Change{Event: "key.created", Answer: Metadata(r, k)}
	if err := c.RequireBelow(r, managed, maxManaged, "The account", "managed keys in this region"); err != nil {
		return nil, err
	}
	c.Guard(catalog.Absent(ids.Alias(k.Scope, alias)))
	if r.DryRun {
		return nil, gate.ErrDryRun()
	}
	if err := writeNewKey(r, c, k); err != nil {
		return nil, err
	}
	return c, c.Put(r, ids.Alias(k.Scope, alias), &kms.Alias{Schema: 1, Scope: k.Scope, Name: alias, KeyID: k.ID, Created: now, Updated: now},
		ids.AliasesOf(k.Scope, k.ID), managed)
}

// maxManaged is how many managed keys an account has in a region at most: nobody can delete one.
const maxManaged = 64

// makeManaged makes the key of a managed alias, or finds that another request made it meanwhile.
func makeManaged(r *gate.Request, ctx context.Context, action, alias string) error {
	if err := r.CheckAudit(); err != nil {
		return err
	}
	var arn string
	done, err := r.CommitAsCaller(ctx, func() (*gate.Change, error) {
		if _, err := r.View.Alias(r.Scope, alias); err == nil {
			return nil, nil
		}
		c, err := managedKey(r, action, alias)
		if err == nil {
			arn = c.Answer.(*kms.KeyAnswer).Key.ARN
		}
		return c, err
	})
	if done || kms.CodeOf(err) == kms.CodeOutcomeUnknown { // what may have been made is recorded too
		if blocked := r.AuditEvent(kms.OpCreateKey.Name, r.Scope, arn, err); err == nil {
			err = blocked
		}
	}
	return err
}
