package chaos

import (
	"context"
	"errors"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/kms"
)

// namesake is the kind of a right that a key policy and a grant give to a user. It is revoked by deleting the user and
// creating another of that name, whose access key then stands for the right.
const namesake = "namesake"

// prepareNamesake creates the user and the key of such a right, and grants it.
func (u *users) prepareNamesake(r *right) error {
	r.kind = "key-policy"
	if err := u.prepareRight(r); err != nil {
		return err
	}
	if err := u.setUp(r.set(true)); err != nil {
		return err
	}

	r.kind = "grant"
	err := u.setUp(r.set(true))
	r.kind = namesake
	return err
}

// replaceUser can be repeated after a failure.
func (u *users) replaceUser(ctx context.Context, c *client.Client, r *right) error {
	unlessMissing := func(err error) error {
		if kms.CodeOf(err) == kms.CodeNotFound {
			return nil
		}
		return err
	}
	who := &kms.IdentityRequest{Name: r.name}
	old, err := c.ListAccessKeys(ctx, who)
	for i := 0; err == nil && i < len(old.AccessKeys); i++ {
		q := &kms.DeleteAccessKeyRequest{Name: r.name, AccessKeyID: old.AccessKeys[i].AccessKeyID}
		err = c.DeleteAccessKey(ctx, q, client.WaitNone())
	}
	if err := errors.Join(unlessMissing(err), unlessMissing(c.DeleteUser(ctx, who, client.WaitNone()))); err != nil {
		return err
	}

	if _, err := c.CreateUser(ctx, &kms.CreateUserRequest{Name: r.name}, client.WaitNone()); err != nil {
		return err
	}
	made, err := c.CreateAccessKey(ctx, who, client.WaitNone())
	if err == nil {
		r.user = u.identity(made.AccessKey.AccessKeyID, string(made.SecretAccessKey))
	}
	return err
}

// addHeir replaces a user who had access, before the backups of a trial.
func (t *tokenTrial) addHeir() error {
	t.heir = &right{name: "heir-" + t.users.uniqueString()}
	if err := t.users.prepareNamesake(t.heir); err != nil {
		return err
	}
	return t.retryUntilOK("replacing a user", func(ctx context.Context) error {
		return t.users.replaceUser(ctx, t.users.root.clientFor(t.node), t.heir)
	})
}

// expectHeirDenied checks that a restore has not given the new user the access of the deleted one.
func (t *tokenTrial) expectHeirDenied(ctx context.Context) error {
	for _, n := range t.members() {
		q := &kms.EncryptRequest{KeyID: t.heir.key, Plaintext: []byte("x")}
		_, err := t.heir.user.clientFor(n).Encrypt(ctx, q)
		if !isFinal(err) {
			return err
		}
		t.count("call namesake-after-restore")
		if codeOf(err) != kms.CodeAccessDenied {
			t.recordMisreport("the namesake of a deleted user encrypts at %s: %v", n.name, err)
		}
	}
	return nil
}
