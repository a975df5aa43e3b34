// Package allow lets a user, group or role use a key, a secret or a folder, and takes that away, for the command line
// and the console. It writes one ordinary inline policy for each target, with the caller's own permissions, so changes
// to different targets never overwrite each other. Other policies count too, so it checks the effect afterwards.
// The package also reads the access reviews that both interfaces show.
package allow

import (
	"errors"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/api/names"
	"github.com/lockstep-kms/lockstep/kms"
)

// Change adds rights to those that an identity has on a target, or removes some.
type Change struct {
	Target     *Target
	Noun, Name string   // "user", "group" or "role", and the identity as it was typed
	Rights     []string // none means the usual ones for adding, and all for removing
	Remove     bool
}

// Result describes the inline policy after a change.
type Result struct {
	Principal string   `json:"principal"`
	Resource  string   `json:"resource"`
	Policy    string   `json:"policy"`
	Rights    []string `json:"rights"`            // without any, the policy does not exist
	Changed   bool     `json:"changed"`           // false if there was nothing to remove
	Warning   string   `json:"warning,omitempty"` // the warnings as one text

	Warnings   []string    `json:"-"`
	Remaining  []Remaining `json:"remaining,omitempty"`   // the access that is left after a removal
	NotChecked []string    `json:"not_checked,omitempty"` // what the search for such access did not cover
}

func (r *Result) warn(sentences ...string) {
	r.Warnings = appendNew(r.Warnings, sentences...)
	r.Warning = strings.Join(r.Warnings, " ")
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
	// errors.Is also finds a conflict after a lost response. That write expected the old policy, so it cannot follow.
	for try := 1; try < maxTries && errors.Is(err, &kms.Error{Code: kms.CodeConflict}); try++ {
		had, rights, err = c.edit(r, asked)
	}
	if err != nil {
		return nil, err
	}
	result := &Result{Principal: principal, Resource: t.resource, Policy: t.policy, Rights: wordsOf(rights),
		Changed: len(rights)+len(had) > 0}
	if !result.Changed {
		result.warn("Nothing was removed, because 'allow' has written no policy for this " + c.Noun + " and resource.")
	}
	removed := t.where(func(one right) bool { return has(had, one) && !has(rights, one) })
	if !c.Remove && slices.ContainsFunc(asked, t.isVaultOnly) {
		result.warn("Permissions beyond the key's usage work only in the Vault API, where an RSA signing key " +
			"encrypts only if it was created there or migrated from Vault.")
	}
	if len(c.Rights) == 0 { // Scripts that predate these rights must not fail because another policy gives them.
		unused := func(one right) bool {
			return (one.word == manage || t.isVaultOnly(one) || one.isPartOfOthers()) && !has(had, one)
		}
		asked = slices.DeleteFunc(slices.Clone(asked), unused)
	}
	if c.Remove {
		asked, err = c.withoutKept(result, asked, rights)
	}
	if err == nil {
		err = c.check(r, result, asked)
	}
	if err == nil && c.Remove {
		err = c.checkMissingSlash(r, result, len(removed) > 0)
	}
	if err == nil {
		return result, nil
	}
	failure := *kms.AsError(err)
	if len(removed) > 0 {
		failure.Message = "Removed the permission to " + strings.Join(wordsOf(removed), " and ") +
			" that 'allow' gave. However, " + failure.Message
	} else if c.Remove {
		failure.Message = "Nothing was removed: " + failure.Message
	}
	return nil, &failure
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
		text := t.document(rights, c.wantsCompact(r, document))
		_, err = r.Do(c.operations().Put, &kms.PutInlinePolicyRequest{Name: c.Name, PolicyName: t.policy,
			PolicyDocument: kms.PolicyDocument(text), Expected: &document})
	} else if len(had) > 0 {
		_, err = r.Do(c.operations().Delete, &kms.DeleteInlinePolicyRequest{Name: c.Name, PolicyName: t.policy,
			Expected: &document})
	}
	if kms.CodeOf(err) == kms.CodeLimitExceeded {
		advised := *kms.AsError(err)
		advised.Message += " You can also replace several permissions with a single permission on their parent " +
			"folder, or give users access through another group with --group."
		err = &advised
	}
	return had, rights, err
}

// maxIndented is the number of inline policies from which new ones have no white space, which saves a third of their
// size. The first ones are indented, because people read them.
const maxIndented = 27

// wantsCompact reports whether to write the policy without white space. An existing policy keeps its form.
func (c Change) wantsCompact(r *names.Resolver, existing string) bool {
	if existing != "" {
		return !strings.HasPrefix(existing, "{\n")
	}
	all, err := names.Call[kms.ListInlinePoliciesAnswer](r, c.operations().List, &kms.IdentityRequest{Name: c.Name})
	return err == nil && len(all.PolicyNames) >= maxIndented
}

func has(rights []right, one right) bool { return slices.Contains(wordsOf(rights), one.word) }

func (c Change) operations() *kms.PolicyOperations {
	switch c.Noun {
	case "role":
		return &kms.RolePolicyOperations
	case "group":
		return &kms.GroupPolicyOperations
	}
	return &kms.UserPolicyOperations
}

// asked returns the rights to add or remove.
func (c Change) asked() (all []right, err error) {
	t := c.Target
	for _, word := range c.Rights {
		found := t.where(func(r right) bool { return names.Alike(r.word, strings.TrimSpace(word)) })
		if len(found) == 0 {
			return nil, kms.Errorf(kms.CodeValidation,
				"Permission %.60q does not apply to this resource: choose from %s.", word,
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
	text := strings.TrimSpace(answer.PolicyDocument)
	if text != t.document(rights, false) && text != t.document(rights, true) {
		return nil, "", kms.Errorf(kms.CodeInvalidState, "Nothing was changed, because the policy for this resource "+
			"was edited by hand. Edit the policy directly. To print it, run 'lockstep %s "+
			"policy get %s %s'.", c.Noun, c.Name, t.policy)
	}
	return rights, answer.PolicyDocument, nil
}
