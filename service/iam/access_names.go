package iam

import (
	"errors"
	"path"
	"strings"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// accessTarget is what the name in a kms.AccessRequest stands for.
type accessTarget struct {
	kms.AccessIdentity
	key      string            // kms.Suspension.Name
	identity *catalog.Identity // nil for a federated or deleted identity

	// Policies and audit records name the identity's ARN, or that of its issuer.
	resource, resourceType string
	tags                   map[string]string
}

func (t *accessTarget) ref(r *gate.Request) fsm.Ref {
	return r.View.IDs().Suspension(r.Scope.Account, t.Issuer, t.key)
}

// findTarget resolves a name and authorizes the operation on it. Only an authorized caller learns what exists.
func findTarget(r *gate.Request, q *kms.AccessRequest) (*accessTarget, error) {
	if q.Name == "" {
		return nil, kms.Errorf(kms.CodeValidation, "Specify a user, a role, or a subject and its issuer.")
	}
	candidates, err := candidatesFor(r, q)
	if err != nil {
		return nil, err
	}
	var existing, allowed []*accessTarget
	for _, t := range candidates {
		if !t.Deleted {
			existing = append(existing, t)
		}
	}
	if len(existing) > 0 {
		candidates = existing
	} else if err := refuseAccessKey(r, q.Name); err != nil {
		return nil, err
	}
	for _, t := range candidates {
		if err := allowIdentity(r, t.resource, gate.Facts{Tags: t.tags}); err == nil {
			allowed = append(allowed, t)
		} else if kms.CodeOf(err) != kms.CodeAccessDenied {
			return nil, err
		}
	}
	name := kms.Printable(q.Name)
	switch {
	case len(allowed) == 0:
		return nil, r.Denied(r.Op.Action, name)
	case len(existing) == 0 && !q.Deleted && strings.HasPrefix(q.Issuer, "auth/"):
		return nil, kms.Errorf(kms.CodeNotFound, "No secret ID has this accessor: see 'lockstep role secret-id "+
			"list'. If the secret ID was deleted or used up, add --deleted.")
	case len(existing) == 0 && !q.Deleted && q.Issuer != "":
		return nil, kms.Errorf(kms.CodeNotFound, "This account has no provider or trust anchor %s. If it was "+
			"deleted, add --deleted.", kms.Printable(q.Issuer))
	case len(existing) == 0 && !q.Deleted:
		return nil, kms.Errorf(kms.CodeNotFound, "This account has no user or role %s. For someone who signs in "+
			"through a provider, specify the subject and --issuer. For a deleted user, specify user/NAME and "+
			"--deleted.",
			name)
	case len(candidates) > len(allowed): // The path of the other one is not for this caller.
		return nil, kms.Errorf(kms.CodeValidation, "The name is ambiguous. Use %s.", allowed[0].resource)
	case len(candidates) > 1:
		return nil, kms.Errorf(kms.CodeValidation, "The name is ambiguous. Use %s or %s.", candidates[0].resource,
			candidates[1].resource)
	}
	r.NoteResource(allowed[0].resource, allowed[0].resourceType)
	return allowed[0], nil
}

// refuseAccessKey returns an error that names the owner of an access key, if the caller may act on that owner.
func refuseAccessKey(r *gate.Request, id string) error {
	c, err := r.View.AccessKey(id)
	if err != nil || c.Account != r.Scope.Account {
		return nil
	}
	owner, err := r.View.Identity(c.Account, c.Holder)
	if err != nil || allowIdentity(r, owner.ARN(r.Partition), gate.Facts{Tags: owner.Tags}) != nil {
		return nil
	}
	return kms.Errorf(kms.CodeValidation, "%s is an access key of %s. Specify that identity instead, or deactivate "+
		"only the key with 'lockstep access-key deactivate'.", id, owner.ARN(r.Partition))
}

// candidatesFor returns everything that a name could mean, including what does not exist.
func candidatesFor(r *gate.Request, q *kms.AccessRequest) (all []*accessTarget, err error) {
	if q.Issuer != "" {
		return federatedCandidates(r, q.Issuer, q.Name)
	}
	name, isARN := strings.CutPrefix(q.Name, "arn:"+r.Partition+":iam::"+r.Scope.Account+":")
	for _, kind := range []*identityType{rootType, user, role} {
		rest, qualified := strings.CutPrefix(name, kind.noun+"/")
		if kind == rootType && name != "root" || kind != rootType && !qualified &&
			(isARN || strings.Contains(name, "/")) {
			continue
		}
		t, err := identityTarget(r, kind, path.Base(rest))
		if err != nil {
			return nil, err
		}
		if t.Deleted || !strings.Contains(rest, "/") || strings.HasSuffix(t.ARN, ":"+name) {
			all = append(all, t)
		}
	}
	if len(all) == 0 {
		if err := r.AllowOperation(); err != nil {
			return nil, err
		}
		return nil, kms.Errorf(kms.CodeNotFound, "%s is not a user or role of this account. For someone who signs in "+
			"through an identity provider, add --issuer.", kms.Printable(q.Name))
	}
	return all, nil
}

var rootType = &identityType{kind: kms.TypeRoot, noun: kms.AccessRoot, resource: gate.TypeAccount}

func identityTarget(r *gate.Request, kind *identityType, name string) (*accessTarget, error) {
	i := &kms.Identity{Account: r.Scope.Account, Type: kind.kind, Path: "/", Name: kms.Printable(name)}
	found, err := r.View.Identity(i.Account, i.Key())
	if err == nil {
		i = &found.Identity
	} else if !errors.Is(err, catalog.ErrNotFound) {
		return nil, err
	}
	if kind != rootType {
		name = i.Name
	}
	arn := i.ARN(r.Partition)
	return &accessTarget{
		AccessIdentity: kms.AccessIdentity{Type: kind.noun, Name: name, ARN: arn, Deleted: found == nil},
		key:            i.Key(), identity: found, resource: arn, resourceType: kind.resource, tags: i.Tags}, nil
}

func federatedTarget(issuer, subject string) *accessTarget {
	return &accessTarget{AccessIdentity: kms.AccessIdentity{Type: kms.AccessFederated, Name: subject, Issuer: issuer},
		key: subject, resource: issuer}
}

// secretIDTarget is authorized against the account, because an auth mount has no ARN.
func secretIDTarget(r *gate.Request, mount, accessor string) (*accessTarget, error) {
	if raw, _ := kms.KeyIDBytes(accessor); kms.UUID(raw) != accessor {
		return nil, kms.Errorf(kms.CodeValidation, "If the issuer is auth/MOUNT, the name must be the accessor of an "+
			"AppRole secret ID. For a JWT or Kubernetes login, give the provider's URL as the issuer.")
	}
	t := federatedTarget(kms.Printable(mount), accessor)
	t.resource, t.resourceType, t.Deleted = r.RootARN(r.Scope.Account), gate.TypeAccount, true
	for ref := range loginsOfAccount(r, fsm.KindSecretID) {
		t.Deleted = t.Deleted && !strings.HasSuffix(string(ref.ID), accessor)
	}
	return t, nil
}

func federatedCandidates(r *gate.Request, issuer, subject string) (all []*accessTarget, err error) {
	if strings.HasPrefix(issuer, "auth/") {
		t, err := secretIDTarget(r, issuer, subject)
		return []*accessTarget{t}, err
	}
	for _, kind := range []struct{ name, resourceType string }{
		{kms.ProviderOIDC, typeOIDCProvider}, {kms.ProviderTrustAnchor, typeTrustAnchor},
	} {
		p := &kms.Provider{Account: r.Scope.Account, Type: kind.name}
		name, isARN := strings.CutPrefix(issuer, p.ARN(r.Partition))
		if !isARN && (strings.HasPrefix(issuer, "arn:") || kind.name != kms.ProviderOIDC && issuerName(name) != name) {
			continue
		}
		p.Name = issuerName(name)
		t := federatedTarget(p.ARN(r.Partition), subject)
		t.resourceType = kind.resourceType
		found, err := r.View.Provider(p.Account, p.Type, p.Name)
		if t.Deleted = errors.Is(err, catalog.ErrNotFound); err == nil {
			t.tags = found.Tags
		} else if !t.Deleted {
			return nil, err
		}
		all = append(all, t)
	}
	if len(all) == 0 {
		return nil, kms.Errorf(kms.CodeInvalidARN, "%s is not the ARN of a provider or trust anchor of this account.",
			kms.Printable(issuer))
	}
	return all, nil
}
