package allow

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/lockstep-kms/lockstep/api/names"
	"github.com/lockstep-kms/lockstep/kms"
)

// maxCheckedSecrets bounds the simulations for a folder, each of which is a call with an audit record.
const maxCheckedSecrets = 20

// check returns CodeInvalidState unless the cluster decides as the change has asked. It cannot find rights that hang on
// a condition, such as an encryption context.
func (c Change) check(r *names.Resolver, result *Result, asked []right) error {
	t := c.Target
	if t.folder == "" {
		return c.checkResource(r, result.Principal, t.resource, asked)
	}
	if err := c.checkResource(r, result.Principal, t.folder+"NAME", asked); err != nil {
		return err
	}
	if c.Remove {
		if err := c.checkInnerFolders(r, asked); err != nil {
			return err
		}
	}
	list, err := names.Call[kms.ListSecretsAnswer](r, kms.OpListSecrets,
		&kms.ListSecretsRequest{Prefix: t.folder, Limit: maxCheckedSecrets})
	switch {
	case err != nil:
		return err
	case len(list.Names) == 0:
		result.Warning = "No secret's name begins with " + t.folder + " yet."
	case list.NextMarker != "":
		result.Warning = fmt.Sprintf("Other policies were checked for the first %d secrets only.", maxCheckedSecrets)
	}
	for _, name := range list.Names {
		if c.Remove {
			err = c.checkResource(r, result.Principal, name, asked)
		} else {
			err = c.checkKeyOf(r, result.Principal, name, asked)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkResource tries the main action of each right, and every action of a right on a key that is removed.
func (c Change) checkResource(r *names.Resolver, principal, resource string, asked []right) error {
	for _, one := range asked {
		actions := one.actions[:1]
		if c.Remove && c.Target.folder == "" {
			actions = one.actions
		}
		for _, action := range actions {
			q := &kms.SimulateRequest{PrincipalARN: principal, Resource: resource,
				Action: strings.TrimSuffix(action, "*")}
			if err := c.expect(r, one, q); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkKeyOf finds a secret whose key has a policy that does not defer to the account's.
func (c Change) checkKeyOf(r *names.Resolver, principal, name string, asked []right) error {
	s, err := names.Call[kms.SecretAnswer](r, kms.OpDescribeSecret, &kms.SecretRequest{Name: name})
	if err != nil || len(s.Versions) == 0 || s.Versions[len(s.Versions)-1].Destroyed {
		return err
	}
	key := s.Versions[len(s.Versions)-1].KeyID
	k, err := names.Call[kms.KeyAnswer](r, kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: key})
	if err != nil || k.Key.KeyManager == kms.ManagerAWS { // The default key needs no right of its own.
		return err
	}
	for _, one := range asked {
		one.word += " " + name + ", because of its key"
		q := &kms.SimulateRequest{PrincipalARN: principal, Action: one.keyAction, Resource: key,
			Context: map[string][]string{"kv:ViaSecret": {"true"}, "kms:EncryptionContext:kv:name": {name}}}
		if err := c.expect(r, one, q); err != nil {
			return err
		}
	}
	return nil
}

func (c Change) expect(r *names.Resolver, one right, q *kms.SimulateRequest) error {
	switch v, err := names.Call[kms.SimulateAnswer](r, kms.OpSimulatePrincipalPolicy, q); {
	case err != nil:
		return err
	case c.Remove && v.Verdict.Decision == "allowed":
		return c.errStillMay(one, v.Verdict.Source+" "+cmp.Or(v.Verdict.GrantID, v.Verdict.PolicyID))
	case !c.Remove && v.Verdict.Decision != "allowed":
		return kms.Errorf(kms.CodeInvalidState, "The policy %s is written, but %s still may not %s. %s",
			c.Target.policy, c.Name, one.word, strings.TrimSpace(v.Verdict.Reason+" "+v.Verdict.PolicyID))
	}
	return nil
}

func (c Change) errStillMay(one right, source string) error {
	return kms.Errorf(kms.CodeInvalidState, "%s may still %s, by the %s. Change that too.", c.Name, one.word, source)
}

// checkInnerFolders finds the rights that were given on folders inside the target, which a simulation does not meet.
func (c Change) checkInnerFolders(r *names.Resolver, removed []right) error {
	all, err := names.Call[kms.ListInlinePoliciesAnswer](r, c.operations().List, &kms.IdentityRequest{Name: c.Name})
	if err != nil {
		return err
	}
	for _, policy := range all.PolicyNames {
		if !strings.HasPrefix(policy, folderPolicyPrefix) {
			continue
		}
		answer, err := c.inline(r, policy)
		if err != nil {
			return err
		}
		rights, resource := c.Target.read(answer.PolicyDocument)
		inner, inside := strings.CutPrefix(resource, strings.TrimSuffix(c.Target.resource, "*"))
		for _, one := range rights {
			if inside && has(removed, one) {
				return c.errStillMay(one, "right on the inner folder "+c.Target.folder+strings.TrimSuffix(inner, "*"))
			}
		}
	}
	return nil
}
