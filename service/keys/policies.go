package keys

import (
	"errors"
	"reflect"
	"strconv"
	"strings"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/paging"
	"github.com/lockstep-kms/lockstep/service/validate"
)

func policyHandlers(all map[*kms.Operation]*gate.Handler) {
	all[kms.OpGetKeyPolicy] = gate.Read(nil, getKeyPolicy)
	all[kms.OpPutKeyPolicy] = gate.Write(nil, putKeyPolicy, replayPolicy, gate.RequestConditions(putPolicyConditions))
	all[kms.OpListKeyPolicies] = gate.Read(checkKeyList("Page1000"), listPolicies)
	all[kms.OpResetKeyPolicy] = gate.Write(nil, resetKeyPolicy, gate.Replay(replayedReset, resetAnswer), gate.Fresh)
	all[kms.OpListLockedKeys] = gate.Read(nil, listLockedKeys)
}

func putPolicyConditions(_ *gate.Facts, q *kms.PutKeyPolicyRequest, name string) (policy.Values, bool) {
	return bypassCondition(name, q.BypassPolicyLockoutSafetyCheck)
}

func bypassCondition(name string, is bool) (policy.Values, bool) {
	return gate.When(name, "kms:bypasspolicylockoutsafetycheck", strconv.FormatBool(is))
}

// policyName is the only name that a key policy can have.
const policyName = "default"

// maxPolicy is the maximum length of a key policy, in bytes.
const maxPolicy = 32 << 10

func defaultPolicy(r *gate.Request) string {
	return auth.DefaultKeyPolicy(r.Partition, r.Scope.Account)
}

// parseKeyPolicy rejects a document that is not a valid key policy. The error says where the document is wrong.
func parseKeyPolicy(r *gate.Request, m *validate.Field, v reflect.Value) error {
	document := kms.PolicyDocument(v.String())
	switch {
	case document == "":
		return validate.Refusal(m.Name, "not be null")
	case len(document) > maxPolicy:
		return kms.Errorf(kms.CodeLimitExceeded, "A key policy can have at most %d bytes.", maxPolicy)
	}
	_, err := gate.ParsePolicy(policy.KeyPolicy, document)
	if err == nil {
		r.NoteDocument(m.Name, document)
	}
	return err
}

func parseKeyPolicyName(r *gate.Request, member, name string) error {
	if name != "" && name != policyName {
		return kms.Errorf(kms.CodeUnsupported, "The key policy name must be default.")
	}
	r.Note(member, policyName)
	return nil
}

// newPolicy validates a new policy for a key. If the policy names a principal of the caller's account, that principal
// must exist. Unless bypass is set, the policy must also let the caller or the account's root change it again.
// newPolicy returns the policy's record, whose document is "" for the account's default policy. old may be nil. See
// https://docs.aws.amazon.com/kms/latest/APIReference/API_PutKeyPolicy.html
func newPolicy(r *gate.Request, k *kms.Key, document kms.PolicyDocument, old *catalog.Document, bypass bool) (
	kms.Policy, error) {
	var none kms.Policy
	if document == "" {
		return none, nil
	}
	parsed, err := gate.ParsePolicy(policy.KeyPolicy, document)
	if err != nil {
		return none, err
	}
	if err := checkPrincipals(r, parsed); err != nil {
		return none, err
	}
	if err := gate.RefuseFaults(parsed, old.Policy()); err != nil {
		return none, err
	}
	if err := gate.RefuseIdleDenials(r, parsed, old.Policy(), ""); err != nil {
		return none, err
	}
	if !bypass {
		if err := checkLockout(r, k, parsed); err != nil {
			return none, err
		}
	}
	if string(document) == defaultPolicy(r) {
		return none, nil
	}

	bindings, err := gate.BindPrincipals(r, parsed, old)
	return kms.Policy{Document: string(document), Bindings: bindings}, err
}

// checkLockout fails unless the caller or the account's root could call PutKeyPolicy if the key had policy d. It
// evaluates a plain PutKeyPolicy request that has none of the current request's parameters.
func checkLockout(r *gate.Request, k *kms.Key, d *policy.Document) error {
	root := &auth.Principal{Account: k.Scope.Account, ARN: r.RootARN(k.Scope.Account), UserID: k.Scope.Account, Type: kms.TypeRoot}
	raw, err := kms.KeyIDBytes(k.ID)
	if err != nil {
		return err
	}
	arn := kms.ARN(r.Partition, k.Scope, "key/"+k.ID)
	for _, p := range []*auth.Principal{r.Principal, root} {
		q := auth.Query{
			Action: "kms:PutKeyPolicy", Resource: arn, ResourceAccount: k.Scope.Account, Key: true, Policy: d,
		}
		err := r.WouldAllow(p, &q, gate.Facts{
			Op: kms.OpPutKeyPolicy, Message: &kms.PutKeyPolicyRequest{KeyID: arn},
			Key: &catalog.Key{Key: *k, ARN: arn, Raw: raw}, Region: k.Scope.Region,
		})
		if !kms.IsRefusal(err) { // The node may also be too busy to decide.
			return err
		}
	}
	return kms.Errorf(kms.CodeMalformedPolicy,
		"The new key policy will not allow you to update the key policy in the future.")
}

// checkPrincipals rejects a policy that names nonexistent users or roles of the caller's account. Principals of other
// accounts are not checked, because that would reveal whether they exist.
func checkPrincipals(r *gate.Request, d *policy.Document) error {
	head := "arn:" + r.Partition + ":iam::" + r.Scope.Account + ":"
	for _, arn := range d.Principals() {
		resource, own := strings.CutPrefix(arn, head)
		if !own || resource == "root" {
			continue
		}
		kind, path, _ := strings.Cut(resource, "/")
		who, err := r.View.Identity(r.Scope.Account, kms.IdentityKey(map[string]string{"user": kms.TypeUser, "role": kms.TypeRole}[kind], path[strings.LastIndexByte(path, '/')+1:]))
		if err == nil && who.ARN(r.Partition) == arn {
			continue
		}
		if err != nil && !errors.Is(err, catalog.ErrNotFound) {
			return err
		}
		return kms.Errorf(kms.CodeMalformedPolicy, "Policy contains a statement with one or more invalid principals: there is no %s.", kms.Printable(arn))
	}
	return nil
}

// writePolicy adds to c the write that replaces a key's old policy. For both policies, the document "" means the
// default policy. A key with the default policy has no policy record.
func writePolicy(r *gate.Request, c *gate.Change, k *kms.Key, old string, next kms.Policy) error {
	k.DefaultPolicy = next.Document == ""
	ref := r.View.IDs().Policy(k.Scope, k.ID)
	body := &kms.Policy{Schema: 1, Scope: k.Scope, KeyID: k.ID, Document: next.Document, Bindings: next.Bindings}
	switch {
	case next.Document != "":
		return c.Put(r, ref, body)
	case old != "":
		body.Document = old
		return c.Delete(r, ref, body)
	}
	return nil
}

func getKeyPolicy(r *gate.Request, _ *kms.KeyRequest) (any, error) {
	k, err := r.UseKey(r.Key, r.Op.Action, nil)
	if err != nil {
		return nil, err
	}
	shown := k.Policy.Document.Shown(r.View, r.Scope.Account)
	return &kms.GetKeyPolicyAnswer{KeyID: k.ARN, PolicyName: policyName, Policy: shown}, nil
}

func putKeyPolicy(r *gate.Request, q *kms.PutKeyPolicyRequest) (*gate.Change, error) {
	k, c, err := beginKeyChange(r, "policy.changed")
	if err != nil {
		return nil, err
	}
	changed := k.Key
	next, err := newPolicy(r, &changed, q.Policy, k.Policy.Document, q.BypassPolicyLockoutSafetyCheck)
	if err != nil {
		return nil, err
	}
	var old string
	if !k.DefaultPolicy {
		old = k.Policy.Document.Text
	}
	if err := writePolicy(r, c, &changed, old, next); err != nil {
		return nil, err
	}
	c.Answer = policyAnswer(r, &changed, next.Document)
	return finishKeyChange(r, c, &changed)
}

func policyAnswer(r *gate.Request, k *kms.Key, document string) *kms.GetKeyPolicyAnswer {
	if document == "" {
		document = auth.DefaultKeyPolicy(r.Partition, k.Scope.Account)
	}
	return &kms.GetKeyPolicyAnswer{KeyID: kms.ARN(r.Partition, k.Scope, "key/"+k.ID), PolicyName: policyName, Policy: document}
}

// replayPolicy builds the response to a retried PutKeyPolicy. It takes the policy from the request, because another
// request may have changed the key's policy since.
func replayPolicy(r *gate.Request, rs *gate.Records) (any, error) {
	k, err := replayedKey(r, rs)
	if err != nil {
		return nil, err
	}
	return policyAnswer(r, k, string(r.Call.Request.(*kms.PutKeyPolicyRequest).Policy)), nil
}

func listPolicies(r *gate.Request, q *kms.KeyListRequest) (any, error) {
	if _, err := r.UseKey(r.Key, r.Op.Action, nil); err != nil {
		return nil, err
	}
	if _, err := paging.Of(r, q.Marker, q.Limit, 1); err != nil {
		return nil, err
	}
	return &kms.ListKeyPoliciesAnswer{PolicyNames: []string{policyName}}, nil
}
