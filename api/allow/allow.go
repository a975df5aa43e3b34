// Package allow gives a user or role the use of one key or one folder of secrets, and takes it away, for the command
// line and the console. It writes one ordinary inline policy for each target, with the caller's own permissions, so a
// node needs no rule of its own for it. Other policies count too, so it asks the cluster afterwards what holds.
package allow

import (
	"cmp"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/api/names"
	"github.com/lockstep-kms/lockstep/kms"
)

// Change adds rights to those that a user or role has on a target, or removes some.
type Change struct {
	Target     *Target
	Noun, Name string   // "user" or "role", and the identity as it was typed
	Rights     []string // none means the usual ones for adding, and all for removing
	Remove     bool
}

// Result describes the inline policy after a change.
type Result struct {
	Principal string   `json:"principal"`
	Resource  string   `json:"resource"`
	Policy    string   `json:"policy"`
	Rights    []string `json:"rights"`  // without any, the policy does not exist
	Checked   bool     `json:"checked"` // whether the caller was permitted to simulate the outcome
}

// Unchecked is what to tell a person about a Result that is not Checked.
const Unchecked = "Other policies may decide otherwise. Checking that needs iam:SimulatePrincipalPolicy, and for a " +
	"key kms:GetKeyPolicy."

// Apply makes the change. It fails if other policies keep it from having its effect; the change then stays.
func (c Change) Apply(r *names.Resolver) (*Result, error) {
	t := c.Target
	asked, err := c.asked()
	if err != nil {
		return nil, err
	}
	if c.Name, err = r.Name(c.Noun, c.Name); err != nil {
		return nil, err
	}
	principal, err := r.Identity(c.Noun, c.Name)
	if err != nil {
		return nil, err
	}
	had, err := c.present(r)
	if err != nil {
		return nil, err
	}
	rights := t.where(func(one right) bool {
		if has(asked, one) {
			return !c.Remove
		}
		return has(had, one)
	})
	if len(rights) > 0 {
		_, err = r.Do(c.operations().Put, &kms.PutInlinePolicyRequest{Name: c.Name, PolicyName: t.policy,
			PolicyDocument: kms.PolicyDocument(t.document(rights))})
	} else if len(had) > 0 {
		_, err = r.Do(c.operations().Delete, &kms.DeleteInlinePolicyRequest{Name: c.Name, PolicyName: t.policy})
	}
	if err != nil {
		return nil, err
	}
	if err = c.check(r, principal, asked); err != nil && kms.CodeOf(err) != kms.CodeAccessDenied {
		return nil, err
	}
	return &Result{principal, t.resource, t.policy, wordsOf(rights), err == nil}, nil
}

func has(rights []right, one right) bool { return slices.Contains(wordsOf(rights), one.word) }

func (c Change) operations() *kms.PolicyOperations {
	if c.Noun == "role" {
		return &kms.RolePolicyOperations
	}
	return &kms.UserPolicyOperations
}

// asked returns the rights to add or remove.
func (c Change) asked() (all []right, err error) {
	t := c.Target
	for _, word := range c.Rights {
		found := t.where(func(r right) bool { return names.Alike(r.word, strings.TrimSpace(word)) })
		if len(found) == 0 {
			return nil, kms.Errorf(kms.CodeValidation, "There is no right %.40q here: choose from %s.", word,
				strings.Join(wordsOf(t.rights), ", "))
		}
		if !has(all, found[0]) {
			all = append(all, found[0])
		}
	}
	switch {
	case len(all) > 0:
		return all, nil
	case c.Remove:
		return t.rights, nil
	}
	return t.usual, nil
}

func (c Change) inline(r *names.Resolver, policy string) (*kms.InlinePolicyAnswer, error) {
	return names.Call[kms.InlinePolicyAnswer](r, c.operations().Get,
		&kms.GetInlinePolicyRequest{Name: c.Name, PolicyName: policy})
}

// present returns the rights that the policy gives now. It refuses an edited policy, because writing that anew would
// drop the condition or the Deny that somebody has added.
func (c Change) present(r *names.Resolver) ([]right, error) {
	t := c.Target
	answer, err := c.inline(r, t.policy)
	if kms.CodeOf(err) == kms.CodeNotFound {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	rights, _ := t.read(answer.PolicyDocument)
	if strings.TrimSpace(answer.PolicyDocument) != t.document(rights) {
		return nil, kms.Errorf(kms.CodeInvalidState, "Nothing was changed, because the policy for this was edited by "+
			"hand. Go on editing it: 'lockstep %s policy get %s %s' prints it.", c.Noun, c.Name, t.policy)
	}
	return rights, nil
}

// check returns an error unless the cluster decides as the change has asked.
func (c Change) check(r *names.Resolver, principal string, asked []right) error {
	for _, one := range asked {
		v, err := names.Call[kms.SimulateAnswer](r, kms.OpSimulatePrincipalPolicy,
			&kms.SimulateRequest{PrincipalARN: principal, Action: one.actions[0], Resource: c.Target.example})
		switch {
		case err != nil:
			return err
		case c.Remove && v.Verdict.Decision == "allowed":
			return c.errStillMay(one, v.Verdict.Source+" "+cmp.Or(v.Verdict.GrantID, v.Verdict.PolicyID))
		case !c.Remove && v.Verdict.Decision != "allowed":
			return kms.Errorf(kms.CodeInvalidState, "The policy %s is written, but %s still may not %s. %s",
				c.Target.policy, c.Name, one.word, strings.TrimSpace(v.Verdict.Reason+" "+v.Verdict.PolicyID))
		}
	}
	if c.Remove && c.Target.folder != "" {
		return c.checkInnerFolders(r, asked)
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
				return c.errStillMay(one, "right on the inner folder "+strings.TrimSuffix(inner, "*"))
			}
		}
	}
	return nil
}
