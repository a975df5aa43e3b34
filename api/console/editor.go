package console

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"path"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/auth/vocabulary"
	"github.com/lockstep-kms/lockstep/kms"
)

// subject is the policy that the editor has open.
type subject struct {
	Title, Back string
	kind        policy.Kind

	read, save     *kms.Operation // read also finds what a new policy would replace
	reading, saved any            // their requests
	example        string         // what a new one begins as; "" for one that exists
	next           string         // where saving leads, if not to the editor
}

const (
	identityExample = `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["kms:Encrypt","kms:Decrypt"],"Resource":"*",` +
		`"Condition":{"ForAnyValue:StringEquals":{"kms:ResourceAliases":"alias/NAME"}}}]}`
	trustExample = `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":{"AWS":%q},"Action":"sts:AssumeRole"}]}`
)

// subjectOf reads from the address which policy is meant, and prepares the saving of a document as that.
func subjectOf(v *visit, text string) (subject, error) {
	name, called, document := v.Field("name"), cmp.Or(v.Field("called"), "NAME"), kms.PolicyDocument(text)
	switch of := v.Field("of"); of {
	case "key":
		return subject{Title: "Key policy of " + name, Back: keyPageIn(v.Region(), name) + "/access", kind: policy.KeyPolicy,
			read: kms.OpGetKeyPolicy, reading: &kms.KeyRequest{KeyID: name},
			save: kms.OpPutKeyPolicy, saved: &kms.PutKeyPolicyRequest{KeyID: name, Policy: document}}, nil
	case "trust":
		return subject{Title: "Trust policy of " + name, Back: identityPage("role", name), kind: policy.TrustPolicy,
			read: kms.OpGetRole, reading: &kms.IdentityRequest{Name: name},
			save: kms.OpUpdateAssumeRolePolicy, saved: &kms.UpdateAssumeRolePolicyRequest{Name: name, PolicyDocument: document}}, nil
	case "policy":
		return subject{Title: "Policy " + path.Base(name), Back: policyPage(name), kind: policy.IdentityPolicy,
			read: kms.OpGetPolicyVersion, reading: &kms.GetPolicyVersionRequest{PolicyARN: name},
			save: kms.OpCreatePolicyVersion, saved: &kms.CreatePolicyVersionRequest{PolicyARN: name, PolicyDocument: document, SetAsDefault: true}}, nil
	case "new-policy":
		return subject{Title: "New policy", Back: "/ui/access?kind=policy", kind: policy.IdentityPolicy, example: identityExample,
			save: kms.OpCreatePolicy, saved: &kms.CreatePolicyRequest{Name: called, PolicyDocument: document}, next: policyPage(v.arn(v.Who.Account, "policy/", called))}, nil
	case "new-role":
		return subject{Title: "New role, and who may assume it", Back: "/ui/access?kind=role", kind: policy.TrustPolicy, example: fmt.Sprintf(trustExample, v.principal("root")),
			save: kms.OpCreateRole, saved: &kms.CreateRoleRequest{Name: called, AssumeRolePolicyDocument: document}, next: identityPage("role", called)}, nil
	case "user", "role", "group":
		called = cmp.Or(v.Field("policy"), called)
		s := subject{Title: "Policy " + called + " of " + name, Back: identityPage(of, name), kind: policy.IdentityPolicy,
			read: identityKinds[of].getInline, reading: &kms.GetInlinePolicyRequest{Name: name, PolicyName: called},
			save: identityKinds[of].putInline, saved: &kms.PutInlinePolicyRequest{Name: name, PolicyName: called, PolicyDocument: document}}
		if v.Field("policy") == "" {
			s.Title, s.example, s.next = "New policy of "+name, identityExample, v.With("policy", called)
		}
		return s, nil
	}
	return subject{}, showNothing(v)
}

// stored returns the document that is in force.
func (s subject) stored(v *visit) (string, error) {
	switch answer, err := v.do(s.read, s.reading); a := answer.(type) {
	case *kms.GetKeyPolicyAnswer:
		return a.Policy, nil
	case *kms.RoleAnswer:
		return a.Role.AssumeRolePolicyDocument, nil
	case *kms.PolicyVersionAnswer:
		return a.PolicyVersion.Document, nil
	case *kms.InlinePolicyAnswer:
		return a.PolicyDocument, nil
	default:
		return "", err
	}
}

func showEditor(v *visit) error {
	s, err := subjectOf(v, "")
	if err != nil {
		return err
	}
	if !v.posted() { // a link must not be able to fill in the document
		text := s.example
		if text == "" {
			if text, err = s.stored(v); err != nil {
				return err
			}
		}
		v.form.Set("document", indent(text))
		v.form.Set("was", digest(text))
	}
	s, _ = subjectOf(v, v.Text("document"))
	v.Data["Subject"], v.Data["New"] = s, s.example != ""
	document, err := policy.Parse(s.kind, v.Text("document"))
	v.Data["Error"], _ = errors.AsType[*policy.SyntaxError](err)
	v.Data["Warnings"] = policy.Lint(document, vocabulary.All())
	v.offer(s.save, s.saved)
	if !v.posted() || v.Field("do") != "" { // not for every key that is typed
		explain(v)
	}
	return nil
}

func savePolicy(v *visit) error {
	s, err := subjectOf(v, v.Text("document"))
	if err != nil || v.Field("do") != "save" {
		return err
	}
	if s.example != "" && v.Field("called") == "" {
		return kms.Errorf(kms.CodeValidation, "Give it a name.")
	}
	if s.read != nil {
		now, err := s.stored(v)
		if err != nil && kms.CodeOf(err).Class() != kms.ClassNotFound {
			return err
		}
		if err == nil && digest(now) != v.Field("was") && now != v.Text("document") {
			v.form.Set("was", digest(now))
			v.Data["Other"] = now
			return kms.Errorf(kms.CodeInvalidState, "Nothing was saved: this would replace a document that you have not seen. It is shown below. Save again to replace it.")
		}
	}
	// The editor stays open with its question, so that one sees what the change did.
	next, _ := url.Parse(cmp.Or(s.next, v.q.URL.RequestURI()))
	query := next.Query()
	for _, name := range []string{"who", "may", "with", "context"} {
		if v.Field("who") != "" {
			query.Set(name, v.Field(name))
		}
	}
	next.RawQuery = query.Encode()
	return v.change(s.save, s.saved, next.String(), "The policy is saved and in force.")
}
