package console

import (
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

// shownCookie lists the access keys whose secrets this browser has shown. A form that is sent again gets the first
// response again from the gate. That is right after a double click, but not once the secret has been on the screen.
var shownCookie = cookie{"__Host-lockstep-shown", 24 * time.Hour, sessionCookie.sameSite}

// maxShown is the number of access keys that shownCookie remembers.
const maxShown = 20

func createAccessKey(v *visit, user string) error {
	r := &kms.IdentityRequest{Name: user}
	a, err := call[kms.AccessKeyAnswer](v, kms.OpCreateAccessKey, r)
	if err != nil {
		return err
	}
	id, shown := a.AccessKey.AccessKeyID, strings.FieldsFunc(shownCookie.get(v), func(r rune) bool { return r == '.' })
	if slices.Contains(shown, id) {
		v.redirect(identityPage("user", user), flashMessage{Bad: true,
			Text: "This form has already created " + id + ", and its secret is not shown again. If the secret is " +
				"lost, delete the access key and create another."})
		return nil
	}
	shownCookie.set(v, strings.Join(append(shown[max(0, len(shown)-maxShown+1):], id), "."))
	v.showEquivalent(kms.OpCreateAccessKey, r)
	v.template, v.Data["AccessKey"], v.Data["Secret"] = "access-key", a.AccessKey, string(a.SecretAccessKey)
	return nil
}

// loadAccessKeys loads a user's access keys, and when each was last used.
func loadAccessKeys(v *visit, who *kms.IdentityRequest) {
	v.loadPart("AccessKeys", kms.OpListAccessKeys, who)
	uses := map[string]*kms.AccessKeyLastUsedAnswer{}
	if a := partResponse[kms.ListAccessKeysAnswer](v, "AccessKeys"); a != nil {
		for _, k := range a.AccessKeys {
			r := &kms.AccessKeyRequest{AccessKeyID: k.AccessKeyID}
			v.showEquivalent(kms.OpGetAccessKeyLastUsed, r)
			// The page says so if the last use is unknown.
			uses[k.AccessKeyID], _ = call[kms.AccessKeyLastUsedAnswer](v, kms.OpGetAccessKeyLastUsed, r)
		}
	}
	v.Data["LastUses"] = uses
}

// removal is one step in the deletion of an identity.
type removal struct {
	What, Name string
	op         *kms.Operation
	request    any
}

// deletion is the plan for deleting a user or group, which the operations allow only once it has nothing left.
type deletion struct {
	Identity kms.IdentityEntry
	Steps    []removal
	Problem  *kms.Error // why the steps are not all known
	Obstacle string     // why the console does not delete the identity
	last     *kms.Operation
}

// planDeletion lists what the identity that the URL names has. Access keys come first, so that nobody can act as a user
// who has lost a policy that denies something.
func planDeletion(v *visit) (*deletion, error) {
	noun, who := v.Field("kind"), &kms.IdentityRequest{Name: v.Field("name")}
	kind := identityKinds[noun]
	if kind.remove == nil {
		return nil, showNotFound(v)
	}
	d := &deletion{last: kind.remove}
	add := func(what, name string, op *kms.Operation, request any) {
		d.Steps = append(d.Steps, removal{what, name, op, request})
	}
	lists := []*kms.Operation{kind.listAttached, kind.listInline}
	switch answer, err := v.do(getIdentityRequest(noun, who.Name, "")); a := answer.(type) {
	case *kms.UserAnswer:
		d.Identity, lists = a.User, append([]*kms.Operation{kms.OpListAccessKeys, kms.OpListGroupsForUser}, lists...)
		if a.User.ARN == v.Who.ARN {
			d.Obstacle = "You are signed in as this user, so your session would end before the deletion completes. " +
				"Sign in as another identity."
		}
	case *kms.GetGroupAnswer:
		if d.Identity = a.Group; len(a.Users) > 0 {
			d.Obstacle = "The group has members, whose permissions would change. Remove them on the group's page first."
		}
	default:
		return nil, err
	}
	for _, op := range lists {
		switch answer, err := v.do(op, who); a := answer.(type) {
		case *kms.ListAccessKeysAnswer:
			for _, k := range a.AccessKeys {
				add("Delete the access key", k.AccessKeyID, kms.OpDeleteAccessKey,
					&kms.DeleteAccessKeyRequest{Name: who.Name, AccessKeyID: k.AccessKeyID})
			}
		case *kms.ListGroupsAnswer:
			for _, g := range a.Groups {
				add("Leave the group", g.Name, kms.OpRemoveUserFromGroup,
					&kms.GroupMemberRequest{Name: g.Name, UserName: who.Name})
			}
		case *kms.ListAttachedPoliciesAnswer:
			for _, p := range a.AttachedPolicies {
				add("Detach the policy", p.PolicyName, kind.detach,
					&kms.AttachPolicyRequest{Name: who.Name, PolicyARN: p.PolicyARN})
			}
		case *kms.ListInlinePoliciesAnswer:
			for _, name := range a.PolicyNames {
				add("Delete the inline policy", name, kind.deleteInline,
					&kms.DeleteInlinePolicyRequest{Name: who.Name, PolicyName: name})
			}
		default:
			d.Problem = kms.AsError(err)
		}
	}
	add("Delete the "+noun, d.Identity.Name, d.last, who)
	return d, nil
}

func showDeletion(v *visit) error {
	d, err := planDeletion(v)
	if err != nil {
		return err
	}
	v.Data["Deletion"] = d
	for _, step := range d.Steps {
		v.showEquivalent(step.op, step.request)
	}
	return nil
}

func deleteIdentity(v *visit) error {
	noun, name := v.Field("kind"), v.Field("name")
	d, err := planDeletion(v)
	switch {
	case kms.CodeOf(err) == kms.CodeNotFound && identityKinds[noun].remove != nil:
		v.redirect(link("/ui/access", "kind", noun), flashMessage{Text: "There is no " + noun + " " + name + " now."})
		return nil
	case err != nil:
		return err
	case d.Obstacle != "":
		return kms.Errorf(kms.CodeDeleteConflict, "Nothing was deleted. %s", d.Obstacle)
	case v.Field("sure") != d.Identity.Name:
		return kms.Errorf(kms.CodeValidation, "Nothing was deleted: type %s to confirm.", d.Identity.Name)
	case v.Field("was") != d.Identity.ID:
		return kms.Errorf(kms.CodeInvalidState, "Nothing was deleted: the name now belongs to another %s.", noun)
	}
	if err := d.carryOut(v); err != nil {
		return err
	}
	v.redirect(link("/ui/access", "kind", noun), flashMessage{Text: "The " + noun + " " + name + " was deleted.",
		Same: v.Same})
	return nil
}

// carryOut tries the last step first. That fails for lack of the right before it fails for what is left, so a visitor
// who may not delete the identity does not strip it.
func (d *deletion) carryOut(v *visit) error {
	v.form.Del("once") // Steps of one operation must not share an idempotency key. They can be repeated anyway.
	who := &kms.IdentityRequest{Name: d.Identity.Name}
	if _, err := v.do(d.last, who); kms.CodeOf(err) != kms.CodeDeleteConflict {
		if err == nil {
			v.showEquivalent(d.last, who)
		}
		return err
	}
	if d.Problem != nil {
		return d.Problem
	}
	for i, step := range d.Steps {
		if _, err := v.do(step.op, step.request); err != nil && kms.CodeOf(err) != kms.CodeNotFound {
			e := kms.AsError(err)
			return kms.Errorf(e.Code, "The deletion stopped after %d of %d steps. %s", i, len(d.Steps), e.Message)
		}
	}
	for _, step := range d.Steps {
		v.showEquivalent(step.op, step.request)
	}
	return nil
}
