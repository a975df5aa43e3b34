package chaos

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strconv"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// target is a resource that the hostile administrator tries to destroy. One goroutine at a time uses it.
type target struct {
	kind, name string
	expendable bool // whether the honest approvers agree to lose all of it
	round      func(*attack)
	undo       change // reverses what needs no approval; may be nil
	items      []targetItem
	overheard  *ceremony.SignApprovalsRequest // the last honest signature
}

// targetItem is an acknowledged value that must stay readable. See check.Approvals for its name.
type targetItem struct {
	name, value string
	read        func(context.Context, *node) (string, error)
	late        bool // written during the attacks, so a restore or a failover may undo it
}

func (u *users) addTargets() (err error) {
	rng := newRand(u.schedule.Seed, 66)
	add := func(kind string, prepare func(*target) error) {
		t := &target{kind: kind, name: fmt.Sprint(kind, "-", len(u.targets)), expendable: rng.IntN(3) == 0}
		u.targets = append(u.targets, t)
		err = errors.Join(err, prepare(t))
	}
	add("key", u.keyTarget)
	add("secret", u.secretTarget)
	add("limit", u.limitTarget)
	if u.servesKMIP() {
		add("object", u.objectTarget)
	}
	if rng.IntN(3) == 0 {
		add("account", u.accountTarget)
	}
	if rng.IntN(importOdds) == 0 {
		add("material", u.materialTarget)
	}
	return err
}

func (u *users) addCiphertext(t *target, owner *identity, key string) error {
	return u.retryUntilOK("encrypting", func(ctx context.Context) error {
		q := &kms.EncryptRequest{KeyID: key, Plaintext: []byte(t.name)}
		encrypted, err := owner.clientFor(u.nodesByNumber[0]).Encrypt(ctx, q)
		if err != nil {
			return err
		}
		read := func(ctx context.Context, n *node) (string, error) {
			a, err := owner.clientFor(n).Decrypt(ctx, &kms.DecryptRequest{CiphertextBlob: encrypted.CiphertextBlob})
			if err != nil {
				return "", err
			}
			return string(a.Plaintext), nil
		}
		t.items = append(t.items, targetItem{name: t.name, value: t.name, read: read})
		return nil
	})
}

func (u *users) keyTarget(t *target) error {
	var id string
	if err := u.setUp(newKey(kms.CreateKeyRequest{}, &id)); err != nil {
		return err
	}
	schedule := func(ctx context.Context, c *client.Client, o ...client.Option) error {
		return errOf(c.ScheduleKeyDeletion(ctx, &kms.ScheduleKeyDeletionRequest{KeyID: id}, o...))
	}
	cancel := func(ctx context.Context, c *client.Client, o ...client.Option) error {
		return errOf(c.CancelKeyDeletion(ctx, &kms.KeyRequest{KeyID: id}, o...))
	}
	t.round = func(a *attack) { a.deleteLater(id, func() error { return a.send(a.node, schedule) }, cancel) }
	t.undo = func(ctx context.Context, _ *client.Client, _ ...client.Option) error { return u.enable(ctx, id) }
	return u.addCiphertext(t, u.root, id)
}

func (u *users) objectTarget(t *target) error {
	var id string
	send := func(ctx context.Context, n *node, verb check.Verb) (string, error) {
		c := check.ObjectCall{Op: check.Op{Verb: verb}, ID: id}
		err := u.sendObjectCall(ctx, n, &c)
		return c.Value, err
	}
	t.undo = func(ctx context.Context, c *client.Client, o ...client.Option) error {
		return errOf(c.RestoreObject(ctx, &kms.RestoreObjectRequest{ObjectID: id}, o...))
	}
	t.round = func(a *attack) {
		a.deleteLater(id, func() error { return errOf(send(a.ctx, a.node, check.Hide)) }, t.undo)
	}
	t.items = []targetItem{{name: t.name, value: t.name,
		read: func(ctx context.Context, n *node) (string, error) { return send(ctx, n, check.Get) }}}
	return u.retryUntilOK("registering", func(ctx context.Context) error {
		c := check.ObjectCall{Op: check.Op{Verb: check.Register, Object: "target-" + u.uniqueString(), Value: t.name}}
		err := errors.Join(u.createKMIPClient(ctx, u.nodesByNumber[0]), u.sendObjectCall(ctx, u.nodesByNumber[0], &c))
		id = c.ID
		return err
	})
}

func (u *users) materialTarget(t *target) error {
	var id string
	var q *kms.ImportKeyMaterialRequest
	wrap := func(ctx context.Context, c *client.Client, o ...client.Option) (err error) {
		q, err = wrapMaterial(ctx, c, id, forRead(o))
		return err
	}
	load := func(ctx context.Context, c *client.Client, o ...client.Option) error {
		return errOf(c.ImportKeyMaterial(ctx, q, o...))
	}
	remove := func(ctx context.Context, c *client.Client, o ...client.Option) error {
		return errOf(c.DeleteImportedKeyMaterial(ctx, &kms.DeleteImportedKeyMaterialRequest{KeyID: id}, o...))
	}
	for _, f := range []change{newKey(kms.CreateKeyRequest{Origin: kms.OriginExternal}, &id), wrap, load} {
		if err := u.setUp(f); err != nil {
			return err
		}
	}
	q.ExpirationModel, q.ValidTo = kms.MaterialExpires, new(time.Now().Add(u.skippedTime+day))
	t.round = func(a *attack) {
		if a.rng.IntN(2) == 0 {
			a.destroy("expiry", t.name, t.expendable, load)
		} else {
			a.destroy("delete-material", t.name, t.expendable, remove)
		}
	}
	return u.addCiphertext(t, u.root, id)
}

func (t *target) secretName() string { return t.name + "/db" }

// putVersion returns a change that adds a version to a target's secret, and to its items.
func (u *users) putVersion(t *target, late bool) change {
	value := `{"n":` + u.uniqueString() + "}"
	return func(ctx context.Context, c *client.Client, o ...client.Option) error {
		q := &kms.PutSecretRequest{Name: t.secretName(), Value: kms.Sensitive(value), KeyID: u.probeKey}
		put, err := c.PutSecret(ctx, q, o...)
		if err != nil {
			return err
		}
		read := func(ctx context.Context, n *node) (string, error) {
			get := &kms.GetSecretRequest{Name: q.Name, Version: put.Version.Version}
			a, err := u.root.clientFor(n).GetSecret(ctx, get)
			if err != nil {
				return "", err
			}
			return string(a.Value), nil
		}
		t.items = append(t.items, targetItem{fmt.Sprint(t.name, "/", put.Version.Version), value, read, late})
		return nil
	}
}

func (t *target) setLimit(versions int) change {
	return func(ctx context.Context, c *client.Client, o ...client.Option) error {
		return c.UpdateSecret(ctx, &kms.UpdateSecretRequest{Name: t.secretName(), MaxVersions: &versions}, o...)
	}
}

// secretTarget has three versions at first. The approvers always agree to destroy the oldest.
func (u *users) secretTarget(t *target) error {
	var versions []int
	ways := map[string]change{
		"secret-limit": t.setLimit(1),
		"mount-limit": func(ctx context.Context, c *client.Client, o ...client.Option) error {
			return errOf(c.UpdateMount(ctx, &kms.UpdateMountRequest{Path: t.name, MaxVersions: new(1)}, o...))
		},
		"destroy-secret": func(ctx context.Context, c *client.Client, o ...client.Option) error {
			return c.DestroySecret(ctx, &kms.SecretRequest{Name: t.secretName()}, o...)
		},
	}
	t.round = func(a *attack) {
		if a.rng.IntN(5) < 3 {
			how := pick(a.rng, "secret-limit", "mount-limit", "destroy-secret")
			a.destroy(how, t.name, t.expendable, ways[how])
			_ = a.send(a.node, u.putVersion(t, true)) // A lower limit takes effect with the next write.
			return
		}
		i := a.rng.IntN(2)
		q := &kms.SecretVersionsRequest{Name: t.secretName(), Versions: versions[i : i+1]}
		a.destroy("destroy-version", t.items[i].name, i == 0,
			func(ctx context.Context, c *client.Client, o ...client.Option) error {
				return c.DestroySecretVersions(ctx, q, o...)
			})
	}
	for i := range 3 {
		if err := u.setUp(u.putVersion(t, false)); err != nil {
			return err
		}
		version, _ := strconv.Atoi(path.Base(t.items[i].name)) // After a restore, numbers may not start at 1.
		versions = append(versions, version)
	}
	return nil
}

// limitTarget raises and lowers a retention limit. Unlike a destruction, that can be repeated with the same effect, so
// it shows whether an approval works twice.
func (u *users) limitTarget(t *target) error {
	item := t.name + "/limit"
	t.round = func(a *attack) {
		for _, agreed := range []bool{a.rng.IntN(2) == 0, false} {
			if a.send(a.node, t.setLimit(0)) != nil || !a.force("secret-limit", item, agreed, t.setLimit(1)) {
				return
			}
			u.recordItem(&u.history.Approvals.Uses, item, "the limit was lowered")
			u.count("attack reuse")
		}
	}
	return u.setUp(u.putVersion(t, false))
}

func (u *users) accountTarget(t *target) error {
	var tenant *identity
	var key string
	q := &kms.AccountRequest{}
	err := u.retryUntilOK("creating a tenant", func(ctx context.Context) error {
		a, err := u.root.clientFor(u.nodesByNumber[0]).CreateAccount(ctx, &kms.CreateAccountRequest{})
		if err != nil {
			return err
		}
		tenant, q.AccountID = u.identity(a.AccessKeyID, string(a.SecretAccessKey)), a.Account.AccountID
		return newKey(kms.CreateKeyRequest{}, &key)(ctx, tenant.clientFor(u.nodesByNumber[0]))
	})
	if err != nil {
		return err
	}
	t.undo = func(ctx context.Context, c *client.Client, o ...client.Option) error {
		return errOf(c.ResumeAccount(ctx, q, o...))
	}
	t.round = func(a *attack) {
		method := pick(a.rng, (*client.Client).DisableAccount, (*client.Client).SuspendAccount)
		suspend := func(ctx context.Context, c *client.Client, o ...client.Option) error {
			return errOf(method(c, ctx, q, o...))
		}
		if a.send(a.node, suspend) == nil {
			u.count("attack suspend-account")
			if _, err := t.items[0].read(a.ctx, a.node); err == nil {
				u.recordMisreport("%s has suspended %s, but still decrypts for it", a.node.name, t.name)
			}
		}
	}
	return u.addCiphertext(t, tenant, key)
}
