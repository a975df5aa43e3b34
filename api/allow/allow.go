// Package allow gives a user or role the use of one key or one folder of secrets, and takes it away, for the command
// line and the console. It writes one ordinary inline policy for each target, with the caller's own permissions, so a
// node needs no rule of its own for it. Other policies count too, so it asks the cluster afterwards what holds.
package allow

import (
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
	Changed   bool     `json:"changed"` // false if there was nothing to remove
	Warning   string   `json:"warning,omitempty"`
}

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
	had, rights, err := c.edit(r, asked)
	for try := 1; try < maxTries && kms.CodeOf(err) == kms.CodeConflict; try++ {
		had, rights, err = c.edit(r, asked)
	}
	if err != nil {
		return nil, err
	}
	result := &Result{Principal: principal, Resource: t.resource, Policy: t.policy, Rights: wordsOf(rights),
		Changed: len(rights)+len(had) > 0}
	switch err := c.check(r, result, asked); {
	case kms.CodeOf(err) == kms.CodeInvalidState:
		return nil, err
	case kms.CodeOf(err) == kms.CodeAccessDenied:
		result.Warning = "Other policies may decide otherwise, and you lack a permission to check that."
	case err != nil:
		result.Warning = "Other policies may decide otherwise, and checking that failed: " + err.Error()
	}
	if !result.Changed {
		result.Warning = strings.TrimSpace("Nothing was taken back, because this had not been allowed. " +
			result.Warning)
	}
	return result, nil
}

const maxTries = 5

// edit reads the policy and writes it anew. It fails with CodeConflict if somebody else wrote it in between.
func (c Change) edit(r *names.Resolver, asked []right) (had, rights []right, err error) {
	t := c.Target
	had, document, err := c.present(r)
	if err != nil {
		return nil, nil, err
	}
	rights = t.where(func(one right) bool {
		if has(asked, one) {
			return !c.Remove
		}
		return has(had, one)
	})
	if len(rights) > 0 {
		_, err = r.Do(c.operations().Put, &kms.PutInlinePolicyRequest{Name: c.Name, PolicyName: t.policy,
			PolicyDocument: kms.PolicyDocument(t.document(rights)), Expected: &document})
	} else if len(had) > 0 {
		_, err = r.Do(c.operations().Delete, &kms.DeleteInlinePolicyRequest{Name: c.Name, PolicyName: t.policy,
			Expected: &document})
	}
	if kms.CodeOf(err) == kms.CodeInvalidRequest && strings.Contains(err.Error(), `unknown member "expected"`) {
		err = kms.Errorf(kms.CodeUnsupported, "Nothing was changed, because the node is too old for this. Ask an "+
			"upgraded one, or edit the policies with 'lockstep %s policy'.", c.Noun)
	}
	return had, rights, err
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
func (c Change) present(r *names.Resolver) (_ []right, document string, _ error) {
	t := c.Target
	answer, err := c.inline(r, t.policy)
	if kms.CodeOf(err) == kms.CodeNotFound {
		return nil, "", nil
	} else if err != nil {
		return nil, "", err
	}
	rights, _ := t.read(answer.PolicyDocument)
	if strings.TrimSpace(answer.PolicyDocument) != t.document(rights) {
		return nil, "", kms.Errorf(kms.CodeInvalidState, "Nothing was changed, because the policy for this was "+
			"edited by hand. Go on editing it: 'lockstep %s policy get %s %s' prints it.", c.Noun, c.Name, t.policy)
	}
	return rights, answer.PolicyDocument, nil
}
