package iam

import (
	"context"
	"crypto/rand"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/validate"
)

func accessKeyHandlers(all map[*kms.Operation]*gate.Handler) {
	all[kms.OpCreateAccessKey] = gate.Write(nil, createAccessKey, replayAccessKey, gate.AuditResponse(accessKeyAudit))
	all[kms.OpListAccessKeys] = gate.Read(nil, listAccessKeys)
	all[kms.OpUpdateAccessKey] = gate.Write(nil, updateAccessKey, replayAccessKey)
	all[kms.OpDeleteAccessKey] = gate.Write(nil, deleteAccessKey, replayDeleteAccessKey)
	all[kms.OpGetAccessKeyLastUsed] = gate.Read(nil, getAccessKeyLastUsed)
}

// holderNameOrCaller returns the name of the identity whose access keys a request is about. As at AWS, an empty name
// means the caller.
func holderNameOrCaller(r *gate.Request, name string) (string, error) {
	switch {
	case name != "":
		return name, nil
	case r.Principal.Type == kms.TypeUser:
		return r.Principal.Name, nil
	case r.Principal.Type == kms.TypeRoot:
		return kms.RootName, nil
	}
	return "", validate.Errorf(kms.CodeValidation, "Must specify {userName} when calling with non-User credentials")
}

func parseHolderName(r *gate.Request, _, name string) error {
	r.Note("userName", name)
	name, err := holderNameOrCaller(r, name)
	if err != nil || name == kms.RootName {
		return err
	}
	return user.nameShape.CheckText("userName", name)
}

// findHolder finds and authorizes the holder of access keys: a user or the account's root. Only the root may manage the
// root's access keys, regardless of policies. Otherwise anyone allowed to create access keys could become the root.
func findHolder(r *gate.Request, name string) (*catalog.Identity, error) {
	name, err := holderNameOrCaller(r, name)
	if err != nil {
		return nil, err
	}
	if name != kms.RootName {
		return findIdentity(r, user, name)
	}
	root, err := r.View.Identity(r.Scope.Account, kms.IdentityKey(kms.TypeRoot, ""))
	if err != nil {
		return nil, gate.NotFound(err, "The account has no root user.")
	}
	arn := root.ARN(r.Partition)
	if r.Principal.Type != kms.TypeRoot {
		return nil, r.Denied(r.Op.Action, arn)
	}
	r.NoteResource(arn, gate.TypeAccount)
	return root, allowIdentity(r, arn, gate.Facts{})
}

func holderName(i *catalog.Identity) string {
	if i.Type == kms.TypeRoot {
		return kms.RootName
	}
	return i.Name
}

func accessKeyEntry(c *kms.Credential, holder string) kms.AccessKeyEntry {
	e := kms.AccessKeyEntry{AccessKeyID: c.AccessKeyID, UserName: holder, Status: kms.AccessKeyActive, CreatedAt: kms.Time(c.Created)}
	if c.Disabled {
		e.Status = kms.AccessKeyInactive
	}
	return e
}

func createAccessKey(r *gate.Request, q *kms.IdentityRequest) (*gate.Change, error) {
	i, err := findHolder(r, q.Name)
	if err != nil {
		return nil, err
	}
	ids := r.View.IDs()
	scope := ids.CredentialsOf(i.Account, i.ID)
	if len(r.View.Credentials(i.Account, i.ID)) >= limits.AccessKeys.Max {
		return nil, limits.AccessKeys.Errorf("Cannot exceed quota for AccessKeysPerUser: %d", limits.AccessKeys.Max)
	}
	id, sec, err := auth.NewAccessKey(rand.Reader)
	if err != nil {
		return nil, err
	}
	body := &kms.Credential{Schema: 1, AccessKeyID: id, Account: i.Account, Identity: i.ID, Holder: i.Key(), Secret: kms.Sensitive(sec), Created: r.LogNow()}
	body.CreatedBy = creatorOf(r)
	defer sec.Wipe()
	c := &gate.Change{Event: "access_key.created"}
	c.Answer = accessKeyAnswer(r, body, holderName(i), true)
	return c, c.Put(r, ids.Credential(id), body, scope)
}

// accessKeyAnswer returns the response for an access key. It includes the secret only if the key was just created.
func accessKeyAnswer(r *gate.Request, c *kms.Credential, holder string, made bool) *kms.AccessKeyAnswer {
	answer := &kms.AccessKeyAnswer{AccessKey: accessKeyEntry(c, holder)}
	if made {
		answer.SecretAccessKey = kms.SensitiveString(c.Secret)
	}
	return answer
}

// replayAccessKey returns the access key that an earlier request wrote. It includes the secret if that request created
// the key.
func replayAccessKey(r *gate.Request, rs *gate.Records) (any, error) {
	i, err := findHolder(r, gate.FieldOf[string](r.Call.Request, "Name"))
	if err != nil {
		return nil, err
	}
	c, err := replayedCredential(r, rs)
	if err != nil {
		return nil, err
	}
	return accessKeyAnswer(r, c, holderName(i), r.Op == kms.OpCreateAccessKey), nil
}

// replayedCredential returns the access key that a retried request wrote. A retried creation fails if the key has been
// deleted since, because its tombstone has no secret.
func replayedCredential(r *gate.Request, rs *gate.Records) (*kms.Credential, error) {
	c, err := gate.Record[kms.Credential](rs, fsm.KindCredential)
	if err == nil && (r.Op == kms.OpCreateAccessKey || r.Op == kms.OpCreateAccount) && len(c.Secret) == 0 {
		return nil, kms.Errorf(kms.CodeNotFound, "This request is a retry. The access key that the original request "+
			"created has been deleted.")
	}
	return c, err
}

func replayDeleteAccessKey(r *gate.Request, _ *gate.Records) (any, error) {
	if _, err := findHolder(r, gate.FieldOf[string](r.Call.Request, "Name")); err != nil {
		return nil, err
	}
	return &kms.Empty{}, nil
}

func listAccessKeys(r *gate.Request, q *kms.IdentityRequest) (any, error) {
	i, err := findHolder(r, q.Name)
	if err != nil {
		return nil, err
	}
	answer := &kms.ListAccessKeysAnswer{AccessKeys: []kms.AccessKeyEntry{}}
	for _, c := range r.View.Credentials(i.Account, i.ID) {
		answer.AccessKeys = append(answer.AccessKeys, accessKeyEntry(&c.Credential, holderName(i)))
	}
	return answer, nil
}

// findAccessKey finds an access key of the named holder.
func findAccessKey(r *gate.Request, name, id string) (*catalog.Credential, *catalog.Identity, error) {
	i, err := findHolder(r, name)
	if err != nil {
		return nil, nil, err
	}
	c, err := r.View.AccessKey(id)
	if err == nil && (c.Account != i.Account || c.Identity != i.ID) {
		err = catalog.ErrNotFound
	}
	return c, i, gate.NotFound(err, "The Access Key with ID %s cannot be found.", kms.Printable(id))
}

func updateAccessKey(r *gate.Request, q *kms.UpdateAccessKeyRequest) (*gate.Change, error) {
	old, i, err := findAccessKey(r, q.Name, q.AccessKeyID)
	if err != nil {
		return nil, err
	}
	body := old.Credential
	body.Disabled = q.Status == kms.AccessKeyInactive
	c := &gate.Change{Event: "access_key.changed", Answer: accessKeyAnswer(r, &body, holderName(i), false)}
	if body.Disabled {
		if err := checkRootKeepsAccessKey(r, i, old); err != nil {
			return nil, err
		}
	}
	return c, c.Put(r, fsm.Ref{Kind: fsm.KindCredential, ID: old.Record}, &body, r.View.IDs().CredentialsOf(i.Account, i.ID))
}

// checkRootKeepsAccessKey refuses to delete or deactivate a root's last active access key, because nobody else could
// create a new key for the root.
func checkRootKeepsAccessKey(r *gate.Request, i *catalog.Identity, gone *catalog.Credential) error {
	if i.Type != kms.TypeRoot {
		return nil
	}
	for _, other := range r.View.Credentials(i.Account, i.ID) {
		if other.AccessKeyID != gone.AccessKeyID && !other.Disabled {
			return nil
		}
	}
	return kms.Errorf(kms.CodeInvalidState,
		"This is the last active access key of the root user. Create another access key first.")
}

func deleteAccessKey(r *gate.Request, q *kms.DeleteAccessKeyRequest) (*gate.Change, error) {
	old, i, err := findAccessKey(r, q.Name, q.AccessKeyID)
	if err != nil {
		return nil, err
	}
	c := &gate.Change{Event: "access_key.deleted", Answer: &kms.Empty{}}
	if err := checkRootKeepsAccessKey(r, i, old); err != nil {
		return nil, err
	}
	return c, dropAccessKey(r, c, old)
}

// getAccessKeyLastUsed reports when an access key was last used, as far as the members know.
func getAccessKeyLastUsed(r *gate.Request, q *kms.AccessKeyRequest) (any, error) {
	c, err := r.View.AccessKey(q.AccessKeyID)
	if err == nil && c.Account != r.Scope.Account {
		err = catalog.ErrNotFound
	}
	if err != nil {
		if denied := r.AllowOperation(); denied != nil {
			return nil, denied
		}
		return nil, gate.NotFound(err, "The Access Key with ID %s cannot be found.", kms.Printable(q.AccessKeyID))
	}
	i, err := r.View.Identity(c.Account, c.Holder)
	if err != nil {
		return nil, gate.NotFound(err, "The owner of the access key cannot be found.")
	}
	if i.Type == kms.TypeRoot {
		i, err = findHolder(r, kms.RootName)
	} else {
		err = allowIdentity(r, i.ARN(r.Partition), gate.Facts{Tags: i.Tags})
	}
	if kms.CodeOf(err) == kms.CodeAccessDenied { // Do not reveal who holds the key.
		err = r.Denied(r.Op.Action, "*")
	}
	if err != nil {
		return nil, err
	}
	last, silent, err := lastUseOf(r, c)
	if err != nil {
		return nil, err
	}
	return &kms.AccessKeyLastUsedAnswer{UserName: holderName(i), LastUsedDate: kms.When(last.At), ServiceName: last.Service, Region: last.Region, SilentNodes: silent}, nil
}

// questionAccessKey identifies the query that asks another member when an access key was last used.
const questionAccessKey = 2

// handleAccessKeyQuestion tells another member when an access key was last used on this node.
func handleAccessKeyQuestion(_ context.Context, _ *gate.Gate, v *catalog.View, id *string) (any, error) {
	return v.AccessKeyUsed(*id), nil
}

// lastUseOf returns the latest use of an access key, according to the stored record and the members that respond. It
// also returns the number of members that did not respond.
func lastUseOf(r *gate.Request, c *catalog.Credential) (last catalog.AccessKeyUse, silent int, err error) {
	last = r.View.AccessKeyUsed(c.AccessKeyID)
	switch written, err := r.View.AccessKeyUsage(c); {
	case kms.CodeOf(err) == kms.CodeSealed:
		return last, 0, err
	case err != nil:
		r.Logger.ErrorContext(r.Ctx, "the usage record of an access key cannot be read",
			"access_key", c.AccessKeyID, "error", err)
	case written.At > last.At:
		last = written
	}
	silent, err = gate.AskMembers(r, questionAccessKey, c.AccessKeyID, func(other catalog.AccessKeyUse) bool {
		if other.At > last.At {
			last = other
		}
		return true
	})
	if err != nil {
		return last, 0, err
	}
	last.At = min(last.At, r.LogNow())
	return last, silent, nil
}
