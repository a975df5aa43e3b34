package console

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"path"
	"slices"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/auth/vocabulary"
	"github.com/lockstep-kms/lockstep/kms"
)

// editedPolicy describes the policy that is open in the editor.
type editedPolicy struct {
	Title, Back string
	kind        policy.Kind

	read, save               *kms.Operation // the operations that read and save the policy; read may be nil
	readRequest, saveRequest any            // the requests for read and save
	example                  string         // initial text of a new policy; "" for an existing policy
	next                     string         // redirect target after saving; "" means the editor
}

const (
	identityExample = `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["kms:Encrypt","kms:Decrypt"],"Resource":"*",` +
		`"Condition":{"ForAnyValue:StringEquals":{"kms:ResourceAliases":"alias/NAME"}}}]}`
	trustExample = `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":{"AWS":%q},"Action":"sts:AssumeRole"}]}`
)

// maxWarningsShown limits the findings in the editor. A finding is far longer than the mistake that causes it.
const maxWarningsShown = 50

// editedPolicyOf determines from the URL which policy is being edited, and prepares the request that saves the given
// text as its document.
func editedPolicyOf(v *visit, text string) (editedPolicy, error) {
	name, called, document := v.Field("name"), cmp.Or(v.Field("called"), "NAME"), kms.PolicyDocument(text)
	switch of := v.Field("of"); of {
	case "key":
		return editedPolicy{Title: "Key policy for " + name, Back: keyPageIn(v.Region(), name) + "/policy",
			kind: policy.KeyPolicy,
			read: kms.OpGetKeyPolicy, readRequest: &kms.KeyRequest{KeyID: name},
			save: kms.OpPutKeyPolicy, saveRequest: &kms.PutKeyPolicyRequest{KeyID: name, Policy: document}}, nil
	case "trust":
		return editedPolicy{Title: "Trust policy for " + name, Back: identityPage("role", name),
			kind: policy.TrustPolicy,
			read: kms.OpGetRole, readRequest: &kms.IdentityRequest{Name: name},
			save: kms.OpUpdateAssumeRolePolicy, saveRequest: &kms.UpdateAssumeRolePolicyRequest{Name: name,
				PolicyDocument: document}}, nil
	case "policy":
		return editedPolicy{Title: "Policy " + path.Base(name), Back: policyPage(name), kind: policy.IdentityPolicy,
			read: kms.OpGetPolicyVersion, readRequest: &kms.GetPolicyVersionRequest{PolicyARN: name},
			save: kms.OpCreatePolicyVersion, saveRequest: &kms.CreatePolicyVersionRequest{PolicyARN: name,
				PolicyDocument: document, SetAsDefault: true}}, nil
	case "new-policy":
		return editedPolicy{Title: "New policy", Back: "/ui/access?kind=policy", kind: policy.IdentityPolicy,
			example: identityExample,
			save:    kms.OpCreatePolicy, saveRequest: &kms.CreatePolicyRequest{Name: called, PolicyDocument: document},
			next: policyPage(v.arn(v.Who.Account, "policy/", called))}, nil
	case "new-role":
		return editedPolicy{Title: "New role and trust policy", Back: "/ui/access?kind=role",
			kind: policy.TrustPolicy, example: fmt.Sprintf(trustExample, v.arn(v.Who.Account, "", "root")),
			save: kms.OpCreateRole, saveRequest: &kms.CreateRoleRequest{Name: called,
				AssumeRolePolicyDocument: document}, next: identityPage("role", called)}, nil
	case "user", "role", "group":
		called = cmp.Or(v.Field("policy"), called)
		s := editedPolicy{Title: "Policy " + called + " of " + name, Back: identityPage(of, name),
			kind: policy.IdentityPolicy,
			read: identityKinds[of].getInline, readRequest: &kms.GetInlinePolicyRequest{Name: name, PolicyName: called},
			save: identityKinds[of].putInline, saveRequest: &kms.PutInlinePolicyRequest{Name: name, PolicyName: called,
				PolicyDocument: document}}
		if v.Field("policy") == "" {
			s.Title, s.example, s.next = "New policy for "+name, identityExample, v.With("policy", called)
		}
		return s, nil
	}
	return editedPolicy{}, showNotFound(v)
}

// loadDocument returns the policy's current document.
func (s editedPolicy) loadDocument(v *visit) (string, error) {
	switch answer, err := v.do(s.read, s.readRequest); a := answer.(type) {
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
	s, err := editedPolicyOf(v, "")
	if err != nil {
		return err
	}
	if !v.isPost() { // A link must not be able to fill in the document.
		text := s.example
		if text == "" {
			if text, err = s.loadDocument(v); err != nil {
				return err
			}
		}
		v.form.Set("document", indentJSON(text))
		v.form.Set("was", digest(text))
	}
	s, _ = editedPolicyOf(v, v.Text("document"))
	v.Data["Subject"], v.Data["New"] = s, s.example != ""
	document, err := policy.Parse(s.kind, v.Text("document"))
	v.Data["Error"], _ = errors.AsType[*policy.SyntaxError](err)
	warnings := policy.Lint(document, vocabulary.All())
	if len(warnings) > 0 {
		faults := document.Faults()
		isRefused := func(w policy.Warning) bool { return slices.Contains(faults, w.Message) }
		if i := slices.IndexFunc(warnings, isRefused); i >= 0 {
			v.Data["Error"], warnings = warnings[i], nil
		}
	}
	shown := min(len(warnings), maxWarningsShown)
	v.Data["Warnings"], v.Data["MoreWarnings"] = warnings[:shown], len(warnings)-shown
	v.showEquivalent(s.save, s.saveRequest)
	// The page's script posts the form without "do" after each keystroke. Skip the policy simulation for those posts.
	if !v.isPost() || v.Field("do") != "" {
		simulatePolicy(v)
	}
	return nil
}

func savePolicy(v *visit) error {
	s, err := editedPolicyOf(v, v.Text("document"))
	if err != nil || v.Field("do") != "save" {
		return err
	}
	if s.example != "" && v.Field("called") == "" {
		return kms.Errorf(kms.CodeValidation, "Enter a name.")
	}
	if s.read != nil {
		now, err := s.loadDocument(v)
		if err != nil && kms.CodeOf(err).Class() != kms.ClassNotFound {
			return err
		}
		if err == nil && digest(now) != v.Field("was") && now != v.Text("document") {
			v.form.Set("was", digest(now))
			v.Data["Other"] = now
			return kms.Errorf(kms.CodeInvalidState, "Nothing was saved: this would replace a document that you have "+
				"not seen. The stored document is shown below. To replace it with your text, save again.")
		}
	}
	// Keep the simulation's inputs in the URL, so that the user sees the effect of the change.
	next, _ := url.Parse(cmp.Or(s.next, v.q.URL.RequestURI()))
	query := next.Query()
	for _, name := range []string{"who", "may", "with", "context"} {
		if v.Field("who") != "" {
			query.Set(name, v.Field(name))
		}
	}
	next.RawQuery = query.Encode()
	return v.change(s.save, s.saveRequest, next.String(), "The policy was saved and is in effect.")
}
