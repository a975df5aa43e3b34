package allow

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/api/names"
	"github.com/lockstep-kms/lockstep/kms"
)

// maxCheckedSecrets bounds the simulations for a folder, each of which is a call with an audit record.
const maxCheckedSecrets = 20

// check returns CodeInvalidState if a plain request shows that the change has no effect. It warns about conditional and
// indirect access, and about anything that it could not check.
func (c Change) check(r *names.Resolver, result *Result, asked []right) error {
	err := c.simulate(r, result, asked)
	unchecked := "the effect of other policies"
	switch {
	case kms.CodeOf(err) == kms.CodeInvalidState:
		return err
	case c.Remove:
		if err == nil && c.Noun != "group" && !c.Target.isFolder() {
			unchecked = "conditional access and access through roles"
		} else {
			unchecked = "all remaining access"
		}
		err = c.findRemaining(r, result, asked) // The review covers whatever the simulations have missed.
	case c.Noun == "group":
		err = c.findExcluded(r, result, asked)
	}
	if err == nil {
		return nil
	}
	reason := err.Error()
	if kms.CodeOf(err) == kms.CodeAccessDenied {
		reason = "you lack a permission. " + kms.AsError(err).Message
	}
	result.warn("Could not check " + unchecked + ": " + reason)
	result.NotChecked = append(result.NotChecked, unchecked)
	return nil
}

// withoutKept returns the removed rights without the actions that a kept right has too, and warns about those. It
// returns CodeInvalidState if the kept rights include all of a removed one.
func (c Change) withoutKept(result *Result, removed, kept []right) ([]right, error) {
	removed = slices.Clone(removed)
	for i, one := range removed {
		var gone, including []string
		for _, action := range one.actions {
			at := slices.IndexFunc(kept, func(k right) bool { return slices.Contains(k.actions, action) })
			if at < 0 {
				gone = append(gone, action)
				continue
			}
			including = append(including, kept[at].word)
			result.warn(c.Name + " keeps " + action + ", which is part of the permission to " + kept[at].word + ".")
		}

		if len(gone) == 0 {
			return nil, kms.Errorf(kms.CodeInvalidState, "%s may still %s, because the permissions to %s include that.",
				c.Name, one.word, strings.Join(including, " and "))
		}
		removed[i].actions = gone
	}
	return removed, nil
}

func (c Change) simulate(r *names.Resolver, result *Result, asked []right) error {
	t := c.Target
	switch {
	case t.name == "":
		return c.checkResource(r, result, t.resource, asked)
	case t.isFolder():
		return c.checkFolder(r, result, asked)
	}
	if err := c.checkResource(r, result, t.name, asked); err != nil || c.Remove {
		return err
	}
	err := c.checkKeyOf(r, result, t.name, asked)
	if kms.CodeOf(err) == kms.CodeNotFound {
		result.warn("The secret " + t.name + " was not found. If you meant a folder, end its name with a slash.")
		return nil
	}
	return err
}

func (c Change) checkFolder(r *names.Resolver, result *Result, asked []right) error {
	folder := c.Target.name
	if err := c.checkResource(r, result, folder+"NAME", asked); err != nil {
		return err
	}
	checkSecret := c.checkKeyOf
	if c.Remove {
		checkSecret = c.checkResource
		if err := c.checkInnerFolders(r, asked); err != nil {
			return err
		}
	}
	list, err := names.Call[kms.ListSecretsAnswer](r, kms.OpListSecrets,
		&kms.ListSecretsRequest{Prefix: folder, Limit: maxCheckedSecrets})
	switch {
	case err != nil:
		return err
	case c.Remove: // The review that follows covers the whole folder.
	case len(list.Names) == 0:
		result.warn("No secret's name begins with " + folder + " yet.")
	case list.NextMarker != "":
		result.warn(fmt.Sprintf("Other policies were checked for the first %d secrets only.", maxCheckedSecrets))
	}
	for _, name := range list.Names {
		if err := checkSecret(r, result, name, asked); err != nil {
			return err
		}
	}
	return nil
}

// checkResource tries the main action of each right. It tries every action of a right on a key that is removed, and of
// the right to re-encrypt, which needs both.
func (c Change) checkResource(r *names.Resolver, result *Result, resource string, asked []right) error {
	for _, one := range asked {
		actions := one.actions[:1]
		if (c.Remove && c.Target.name == "") || one.isPartOfOthers() {
			actions = one.actions
		}
		for _, action := range actions {
			q := &kms.SimulateRequest{PrincipalARN: result.Principal, Resource: resource,
				Action: strings.TrimSuffix(action, "*")}
			if err := c.expect(r, result, one, q); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkKeyOf finds a secret whose key has a policy that does not defer to the account's.
func (c Change) checkKeyOf(r *names.Resolver, result *Result, name string, asked []right) error {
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
		if one.keyAction == "" {
			continue
		}
		one.word += " " + name + ", because of its key"
		q := &kms.SimulateRequest{PrincipalARN: result.Principal, Action: one.keyAction, Resource: key,
			Context: map[string][]string{"kv:ViaSecret": {"true"}, "kms:EncryptionContext:kv:name": {name}}}
		if err := c.expect(r, result, one, q); err != nil {
			return err
		}
	}
	return nil
}

func (c Change) expect(r *names.Resolver, result *Result, one right, q *kms.SimulateRequest) error {
	if c.Noun == "group" { // A group sends no requests. The review covers its members.
		return nil
	}
	switch v, err := names.Call[kms.SimulateAnswer](r, kms.OpSimulatePrincipalPolicy, q); {
	case err != nil:
		return err
	case c.Remove && v.Verdict.Decision == "allowed":
		return c.errStillMay(one, v.Verdict.Source+" "+cmp.Or(v.Verdict.GrantID, v.Verdict.PolicyID))
	case !c.Remove && v.Verdict.Decision != "allowed" && v.Access == kms.AccessConditional:
		result.warn("Another policy limits this permission: it applies " + v.Condition + ".")
	case !c.Remove && v.Verdict.Decision != "allowed":
		return kms.Errorf(kms.CodeInvalidState, "The policy %s was saved, but %s still may not %s. %s",
			c.Target.policy, c.Name, one.word, strings.TrimSpace(v.Verdict.Reason+" "+v.Verdict.PolicyID))
	}
	return nil
}

func (c Change) errStillMay(one right, source string) error {
	return kms.Errorf(kms.CodeInvalidState,
		"%s may still %s, because of the %s. Remove the permission from that policy "+
			"or grant too.", c.Name, one.word, source)
}

// checkMissingSlash keeps a removal from passing for that of the folder with the same name.
func (c Change) checkMissingSlash(r *names.Resolver, result *Result, removed bool) error {
	name := c.Target.name
	if name == "" || c.Target.isFolder() {
		return nil
	}
	folder, err := Secrets(r, name+"/")
	if err == nil {
		_, err = c.inline(r, folder.policy)
	}
	problem := c.Name + " keeps its permission on the folder."
	if err != nil {
		if removed {
			return nil
		}
		if _, err = r.Do(kms.OpDescribeSecret, &kms.SecretRequest{Name: name}); err == nil {
			return nil
		}
		if problem = "there is no secret " + name + "."; kms.CodeOf(err) != kms.CodeNotFound {
			problem = "could not check that " + name + " is a secret. " + kms.AsError(err).Message
		}
	}
	if problem += " For the folder, write " + name + "/."; !removed {
		return kms.Errorf(kms.CodeValidation, "%s", problem)
	}
	result.warn(problem)
	return nil
}

// checkInnerFolders finds the rights that were given inside a folder, which a simulation does not meet.
func (c Change) checkInnerFolders(r *names.Resolver, removed []right) error {
	all, err := names.Call[kms.ListInlinePoliciesAnswer](r, c.operations().List, &kms.IdentityRequest{Name: c.Name})
	if err != nil {
		return err
	}
	prefix := c.Target.policy[:len(c.Target.policy)-policyHashDigits]
	for _, policy := range all.PolicyNames {
		if !strings.HasPrefix(policy, prefix) {
			continue
		}
		answer, err := c.inline(r, policy)
		if err != nil {
			return err
		}
		rights, resource := c.Target.read(answer.PolicyDocument)
		inner, inside := strings.CutPrefix(resource, strings.TrimSuffix(c.Target.resource, "*"))
		inner, isFolder := strings.CutSuffix(inner, "*")
		kind := "secret "
		if isFolder {
			kind = "inner folder "
		}
		for _, one := range rights {
			if inside && has(removed, one) {
				return c.errStillMay(one, "permission on the "+kind+c.Target.name+inner)
			}
		}
	}
	return nil
}
