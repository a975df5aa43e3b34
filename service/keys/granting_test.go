package keys_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// grantedOperations returns the key operations that grants can allow, each with the grant operations that it needs.
func grantedOperations() map[*kms.Operation][]kms.GrantOperation {
	all := map[*kms.Operation][]kms.GrantOperation{kms.OpReEncrypt: {"ReEncryptFrom", "ReEncryptTo"}}
	for _, o := range kms.GrantOperations {
		if op, ok := kms.OperationByName(string(o)); ok && o != "RetireGrant" {
			all[op] = []kms.GrantOperation{o}
		}
	}
	return all
}

// otherGrantOperations returns all operations that a grant on the key can allow, except the given operations.
func (w *world) otherGrantOperations(t *testing.T, key string, operations []kms.GrantOperation) (
	others []kms.GrantOperation) {
	t.Helper()
	for _, o := range kms.GrantOperations {
		_, err := w.Do(w.Alice, kms.OpCreateGrant,
			&kms.CreateGrantRequest{KeyID: key, GranteePrincipal: servicetest.IAMARN("999999999999", "root"),
				Operations: []kms.GrantOperation{o}, DryRun: true})
		if kms.CodeOf(err) == kms.CodeDryRun && !slices.Contains(operations, o) {
			others = append(others, o)
		}
	}
	return others
}

func (w *world) revoke(t testing.TB, key, grant string) {
	t.Helper()
	w.Must(t, w.Alice, kms.OpRevokeGrant, &kms.RevokeGrantRequest{KeyID: key, GrantID: grant})
}

// Each operation in a grant lets the grantee perform that operation on that key, from the grant's creation until its
// end.
func TestGranteesUseTheirGrants(t *testing.T) {
	w := newWorld(t, servicetest.SessionOptions)
	everything := servicetest.Permit("kms:*", "*")
	grantees := []struct {
		name, arn string
		do        servicetest.Caller
		code      kms.Code // expected for the operations that the grant allows
	}{
		{"user", servicetest.IAMARN(servicetest.AliceID, "user/carl"), w.As(w.NewUserOf(t, w.Alice, "carl", "")), ""},
		{"role, by a session", servicetest.IAMARN(servicetest.AliceID, "role/near"),
			w.NewSession(t, w.Alice, "near", ""), ""},
		{"session", "arn:aws:sts::" + servicetest.AliceID + ":assumed-role/near2/session",
			w.NewSession(t, w.Alice, "near2", ""), ""},
		{"role, by a session that has less", servicetest.IAMARN(servicetest.AliceID, "role/less"),
			w.NewSession(t, w.Alice, "less", "", servicetest.Permit("kms:None", "*")), kms.CodeAccessDenied},
		{"account, by a user without a policy", servicetest.AliceRoot, w.As(w.NewUserOf(t, w.Alice, "cora", "")),
			kms.CodeAccessDenied},
		{"user of another account without a policy", servicetest.IAMARN(servicetest.BobID, "user/dan"),
			w.As(w.NewUserOf(t, w.Bob, "dan", "")), kms.CodeAccessDenied},
		{"user of another account", servicetest.IAMARN(servicetest.BobID, "user/dora"),
			w.As(w.NewUserOf(t, w.Bob, "dora", everything)), ""},
		{"role of another account without a policy", servicetest.IAMARN(servicetest.BobID, "role/far"),
			w.NewSession(t, w.Bob, "far", ""), kms.CodeAccessDenied},
		{"role of another account", servicetest.IAMARN(servicetest.BobID, "role/far2"),
			w.NewSession(t, w.Bob, "far2", everything), ""},
		{"another account, by its root", servicetest.BobRoot, w.As(w.Bob), ""},
		{"another account, by a user", servicetest.BobRoot, w.As(w.NewUserOf(t, w.Bob, "dick", everything)), ""},
		{"another account, by a user without a policy", servicetest.BobRoot, w.As(w.NewUserOf(t, w.Bob, "dot", "")),
			kms.CodeAccessDenied},
	}
	n := 0
	for op, operations := range grantedOperations() {
		n++
		s := w.NewSubject(t, w.Alice, op, fmt.Sprintf("alias/granted-%d", n))
		s.Name = servicetest.KeyARN(s.ID)
		request := servicetest.ValidRequests[op].Request(s)
		if q, ok := request.(*kms.CreateGrantRequest); ok {
			q.Operations, q.GranteePrincipal = []kms.GrantOperation{"CreateGrant"},
				servicetest.IAMARN("999999999999", "root")
		}
		others := w.otherGrantOperations(t, s.ID, operations)
		for _, one := range grantees {
			name := op.Name + " by " + one.name
			_, err := one.do(op, request)
			servicetest.Want(t, name+", without a grant", err, kms.CodeAccessDenied)
			wrong := w.Grant(t, &kms.CreateGrantRequest{KeyID: s.ID, GranteePrincipal: one.arn,
				Operations: others}).GrantID
			_, err = one.do(op, request)
			servicetest.Want(t, name+", with a grant of everything else", err, kms.CodeAccessDenied)
			w.revoke(t, s.ID, wrong)
			right := w.Grant(t, &kms.CreateGrantRequest{KeyID: s.ID, GranteePrincipal: one.arn,
				Operations: operations}).GrantID
			_, err = one.do(op, request)
			servicetest.Want(t, name, err, one.code)
			w.revoke(t, s.ID, right)
			_, err = one.do(op, request)
			servicetest.Want(t, name+", after the grant", err, kms.CodeAccessDenied)
		}
	}
	if n < 17 {
		t.Errorf("%d operations were granted", n)
	}
}

// A grant's constraint requires either an exact encryption context or a context that includes the given pairs.
func TestGrantConstraints(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	carl, key := w.NewUserOf(t, w.Alice, "carl", ""), w.CreateKey(w.Alice)
	pairs := func(all ...string) map[string]string {
		m := map[string]string{}
		for i := 0; i < len(all); i += 2 {
			m[all[i]] = all[i+1]
		}
		return m
	}
	contexts := []map[string]string{nil, pairs("a", "1"), pairs("a", "2"), pairs("A", "1"), pairs("a", "1", "b", "2"), pairs("a", "1", "b", "3"), pairs("b", "2"), pairs("a", "1", "b", "2", "c", "3")}
	for _, row := range []struct {
		c       *kms.GrantConstraints
		allowed []int // indexes of the allowed contexts
	}{
		{nil, []int{0, 1, 2, 3, 4, 5, 6, 7}},
		{&kms.GrantConstraints{}, []int{0, 1, 2, 3, 4, 5, 6, 7}},
		{&kms.GrantConstraints{EncryptionContextEquals: pairs("a", "1")}, []int{1}},
		{&kms.GrantConstraints{EncryptionContextEquals: pairs("a", "1", "b", "2")}, []int{4}},
		{&kms.GrantConstraints{EncryptionContextSubset: pairs("a", "1")}, []int{1, 4, 5, 7}},
		{&kms.GrantConstraints{EncryptionContextSubset: pairs("a", "1", "b", "2")}, []int{4, 7}},
	} {
		g := w.Grant(t, &kms.CreateGrantRequest{KeyID: key, GranteePrincipal: servicetest.IAMARN(servicetest.AliceID,
			"user/carl"), Constraints: row.c,
			Operations: []kms.GrantOperation{"Encrypt", "Decrypt", "ReEncryptFrom", "ReEncryptTo", "GenerateDataKey", "GenerateDataKeyPair", "DescribeKey", "RetireGrant"}})
		for i, context := range contexts {
			code := kms.CodeAccessDenied
			if slices.Contains(row.allowed, i) {
				code = ""
			}
			blob := w.Encrypt(t, w.Alice, key, "p", context)
			for op, request := range map[*kms.Operation]any{
				kms.OpEncrypt:             &kms.EncryptRequest{KeyID: key, Plaintext: []byte("p"), EncryptionContext: context},
				kms.OpDecrypt:             &kms.DecryptRequest{CiphertextBlob: blob, EncryptionContext: context},
				kms.OpReEncrypt:           &kms.ReEncryptRequest{KeyID: key, CiphertextBlob: blob, SourceEncryptionContext: context, DestinationEncryptionContext: context},
				kms.OpGenerateDataKey:     &kms.GenerateDataKeyRequest{KeyID: key, KeySpec: kms.DataKeyAES256, EncryptionContext: context},
				kms.OpGenerateDataKeyPair: &kms.GenerateDataKeyPairRequest{KeyID: key, KeyPairSpec: kms.ECCNISTP256, EncryptionContext: context},
			} {
				_, err := w.Do(carl, op, request)
				servicetest.Want(t, fmt.Sprintf("%s with %v under %+v", op.Name, context, row.c), err, code)
			}
		}
		// DescribeKey has no encryption context.
		w.Must(t, carl, kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: key})
		w.Must(t, carl, kms.OpRetireGrant, &kms.RetireGrantRequest{KeyID: key, GrantID: g.GrantID})
	}
	// One matching grant among several is enough.
	for _, v := range []string{"1", "2"} {
		w.Grant(t, &kms.CreateGrantRequest{KeyID: key, GranteePrincipal: servicetest.IAMARN(servicetest.AliceID,
			"user/carl"), Operations: []kms.GrantOperation{"Encrypt"},
			Constraints: &kms.GrantConstraints{EncryptionContextEquals: pairs("a", v)}})
	}
	for context, code := range map[string]kms.Code{"1": "", "2": "", "3": kms.CodeAccessDenied} {
		_, err := w.Do(carl, kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: []byte("p"), EncryptionContext: pairs("a", context)})
		servicetest.Want(t, "of two grants, "+context, err, code)
	}
}

// A Deny in any policy overrides a grant, and a grant on one key does not apply to another key.
func TestGrantsYieldToDenials(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	carlARN, key := servicetest.IAMARN(servicetest.AliceID, "user/carl"), w.CreateKey(w.Alice)
	carl := w.NewUserOf(t, w.Alice, "carl", "")
	w.Grant(t, &kms.CreateGrantRequest{KeyID: key, GranteePrincipal: carlARN,
		Operations: []kms.GrantOperation{"Encrypt"}})
	servicetest.Want(t, "granted", servicetest.TryEncrypt(w.Node, carl, key), "")
	servicetest.Want(t, "another key", servicetest.TryEncrypt(w.Node, carl, w.CreateKey(w.Alice)), kms.CodeAccessDenied)
	w.PutInline(t, w.Alice, kms.OpPutUserPolicy, "carl",
		servicetest.Policy(servicetest.Statement("Deny", "kms:Encrypt", "*")))
	servicetest.Want(t, "an identity policy denies", servicetest.TryEncrypt(w.Node, carl, key), kms.CodeAccessDenied)
	w.PutInline(t, w.Alice, kms.OpPutUserPolicy, "carl",
		servicetest.Policy(servicetest.Statement("Deny", "kms:Decrypt", "*")))
	servicetest.Want(t, "an identity policy denies something else", servicetest.TryEncrypt(w.Node, carl, key), "")
	w.PutKeyPolicy(t, key, servicetest.DelegatingPolicy(servicetest.DenyTo(carlARN, "kms:Encrypt")))
	servicetest.Want(t, "the key policy denies", servicetest.TryEncrypt(w.Node, carl, key), kms.CodeAccessDenied)
	w.PutKeyPolicy(t, key, servicetest.Policy(servicetest.AllowTo(servicetest.AliceRoot, "kms:PutKeyPolicy")))
	servicetest.Want(t, "the key policy is silent", servicetest.TryEncrypt(w.Node, carl, key), "")
	bound := w.NewPolicy(t, "bound", servicetest.Permit("kms:Decrypt", "*"))
	w.Must(t, w.Alice, kms.OpPutUserPermissionsBoundary,
		&kms.PutBoundaryRequest{Name: "carl", PermissionsBoundary: bound})
	servicetest.Want(t, "named directly no boundary counts", servicetest.TryEncrypt(w.Node, carl, key), "")
	w.Must(t, w.Alice, kms.OpCreatePolicyVersion, &kms.CreatePolicyVersionRequest{PolicyARN: bound, SetAsDefault: true,
		PolicyDocument: servicetest.Policy(servicetest.Statement("Deny", "kms:*", "*"))})
	servicetest.Want(t, "the boundary denies", servicetest.TryEncrypt(w.Node, carl, key), kms.CodeAccessDenied)
}

// A grantee who may create grants cannot pass on more than the parent grant allows.
func TestChildGrantsAreNeverWider(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	carlARN := servicetest.IAMARN(servicetest.AliceID, "user/carl")
	carl := w.NewUserOf(t, w.Alice, "carl", "")
	one, two := map[string]string{"a": "1"}, map[string]string{"a": "1", "b": "2"}
	other := map[string]string{"a": "2"}
	equal := func(c map[string]string) *kms.GrantConstraints {
		return &kms.GrantConstraints{EncryptionContextEquals: c}
	}
	subset := func(c map[string]string) *kms.GrantConstraints {
		return &kms.GrantConstraints{EncryptionContextSubset: c}
	}
	ops := func(names string) (all []kms.GrantOperation) {
		for _, n := range strings.Fields(names) {
			all = append(all, kms.GrantOperation(n))
		}
		return all
	}
	for _, row := range []struct {
		parent, child string // operations
		bound, asked  *kms.GrantConstraints
		ok            bool
	}{
		{"CreateGrant Encrypt Decrypt", "Encrypt", nil, nil, true},
		{"CreateGrant Encrypt Decrypt", "Encrypt Decrypt CreateGrant", nil, nil, true},
		{"CreateGrant Encrypt", "Decrypt", nil, nil, false},
		{"CreateGrant Encrypt", "Encrypt Decrypt", nil, nil, false},
		{"CreateGrant Encrypt", "RetireGrant Encrypt", nil, nil, false},
		{"CreateGrant Encrypt", "DescribeKey", nil, nil, false},
		{"Encrypt Decrypt", "Encrypt", nil, nil, false},
		{"CreateGrant Encrypt", "Encrypt", nil, equal(one), true},
		{"CreateGrant Encrypt", "Encrypt", nil, subset(one), true},
		{"CreateGrant Encrypt", "Encrypt", equal(one), nil, false},
		{"CreateGrant Encrypt", "Encrypt", equal(one), &kms.GrantConstraints{}, false},
		{"CreateGrant Encrypt", "CreateGrant", equal(one), nil, false},
		{"CreateGrant Encrypt", "Encrypt", equal(one), equal(one), true},
		{"CreateGrant Encrypt", "Encrypt", equal(one), equal(two), false},
		{"CreateGrant Encrypt", "Encrypt", equal(two), equal(one), false},
		{"CreateGrant Encrypt", "Encrypt", equal(one), subset(one), false},
		{"CreateGrant Encrypt", "Encrypt", subset(one), nil, false},
		{"CreateGrant Encrypt", "Encrypt", subset(one), subset(one), true},
		{"CreateGrant Encrypt", "Encrypt", subset(one), subset(two), true},
		{"CreateGrant Encrypt", "Encrypt", subset(two), subset(one), false},
		{"CreateGrant Encrypt", "Encrypt", subset(one), subset(other), false},
		{"CreateGrant Encrypt", "Encrypt", subset(one), equal(one), true},
		{"CreateGrant Encrypt", "Encrypt", subset(one), equal(two), true},
		{"CreateGrant Encrypt", "Encrypt", subset(two), equal(one), false},
		{"CreateGrant Encrypt", "Encrypt", subset(one), equal(other), false},
	} {
		key := w.CreateKey(w.Alice)
		parent := w.Grant(t, &kms.CreateGrantRequest{KeyID: key, GranteePrincipal: carlARN, Operations: ops(row.parent),
			Constraints: row.bound})
		answer, err := w.Do(carl, kms.OpCreateGrant,
			&kms.CreateGrantRequest{KeyID: key, GranteePrincipal: servicetest.IAMARN(servicetest.AliceID, "user/cora"),
				Operations: ops(row.child), Constraints: row.asked})
		name := fmt.Sprintf("%s under %+v passes on %s under %+v", row.parent, row.bound, row.child, row.asked)
		servicetest.Want(t, name, err, map[bool]kms.Code{false: kms.CodeAccessDenied}[row.ok])
		if !row.ok {
			continue
		}
		// The child is an independent grant, so it outlives its parent.
		w.revoke(t, key, parent.GrantID)
		if left := w.Grants(t, &kms.ListGrantsRequest{KeyID: key}); !slices.Equal(left,
			[]string{answer.(*kms.CreateGrantAnswer).GrantID}) {
			t.Errorf("%s: left %v", name, left)
		}
	}
	// Two parent grants cannot be combined.
	key := w.CreateKey(w.Alice)
	w.Grant(t, &kms.CreateGrantRequest{KeyID: key, GranteePrincipal: carlARN, Operations: ops("CreateGrant Encrypt")})
	w.Grant(t, &kms.CreateGrantRequest{KeyID: key, GranteePrincipal: carlARN, Operations: ops("CreateGrant Decrypt")})
	_, err := w.Do(carl, kms.OpCreateGrant, &kms.CreateGrantRequest{KeyID: key, GranteePrincipal: carlARN, Operations: ops("Encrypt Decrypt")})
	servicetest.Want(t, "two grants together", err, kms.CodeAccessDenied)
	_, err = w.Do(carl, kms.OpCreateGrant, &kms.CreateGrantRequest{KeyID: key, GranteePrincipal: carlARN, Operations: ops("Decrypt")})
	servicetest.Want(t, "the second one", err, "")
}

// A change that a grant allowed fails if the grant ends before the change commits.
func TestGrantEndsUnderAChange(t *testing.T) {
	for name, code := range map[string]kms.Code{"revoked": kms.CodeAccessDenied, "touched": ""} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, servicetest.Options{})
			second := w.Cluster.Node(servicetest.Options{})
			carl, key := w.NewUserOf(t, w.Alice, "carl", ""), w.CreateKey(w.Alice)
			q := &kms.CreateGrantRequest{KeyID: key, GranteePrincipal: servicetest.IAMARN(servicetest.AliceID,
				"user/carl"), Operations: []kms.GrantOperation{"CreateGrant", "Encrypt"}}
			id := w.Grant(t, q).GrantID
			w.SetFaults(servicetest.BeforeFirstProposal(func() {
				if code == "" {
					w.Touch(t, func(ids catalog.IDs) fsm.Ref { return ids.Grant(servicetest.AliceScope, key, id) },
						func(any) {})
					return
				}
				_, err := second.Do(w.Alice, kms.OpRevokeGrant, &kms.RevokeGrantRequest{KeyID: key, GrantID: id})
				servicetest.Want(t, "revoke", err, "")
			}))
			before := w.Counts().Proposals
			_, err := w.Do(carl, kms.OpCreateGrant, &kms.CreateGrantRequest{KeyID: key,
				GranteePrincipal: servicetest.BobRoot, Operations: []kms.GrantOperation{"Encrypt"}})
			servicetest.Want(t, "create", err, code)
			if n := w.Counts().Proposals - before; code == "" && n != 2 || code != "" && n != 1 {
				t.Errorf("%d proposals", n)
			}
		})
	}
}

// A grant can be retired by the principals that it names and by the accounts involved. To anyone else it appears not to
// exist.
func TestWhoRetiresGrants(t *testing.T) {
	w := newWorld(t, servicetest.SessionOptions)
	const emilID = "444444444444"
	emil := w.CreateAccount(emilID)
	retires := servicetest.Permit("kms:RetireGrant", "*")
	people := map[string]servicetest.Caller{
		"alice":    w.As(w.Alice),
		"bob":      w.As(w.Bob),
		"emil":     w.As(emil),
		"carl":     w.As(w.NewUserOf(t, w.Alice, "carl", "")),
		"carl who": w.As(w.NewUserOf(t, w.Alice, "carl-who", retires)),
		"carl not": w.As(w.NewUserOf(t, w.Alice, "carl-not",
			servicetest.Policy(servicetest.Statement("Deny", "kms:RetireGrant", "*")))),
		"near":      w.NewSession(t, w.Alice, "near", ""),
		"near less": w.NewSession(t, w.Alice, "near-less", "", servicetest.Permit("kms:None", "*")),
		"dora":      w.As(w.NewUserOf(t, w.Bob, "dora", "")),
		"dora who":  w.As(w.NewUserOf(t, w.Bob, "dora-who", retires)),
		"dora not": w.As(w.NewUserOf(t, w.Bob, "dora-not", servicetest.Policy(servicetest.Statement("Allow", "kms:*",
			"*"), servicetest.Statement("Deny", "kms:RetireGrant", "*")))),
		"far":        w.NewSession(t, w.Bob, "far", ""),
		"emilia who": w.As(w.NewUserOf(t, emil, "emilia", servicetest.Permit("kms:*", "*"))),
	}
	owners := []string{"alice", "carl who"} // principals of the key's account
	for _, row := range []struct {
		name, grantee, retiring string
		operations              []kms.GrantOperation
		by                      []string // callers who may retire the grant, besides the owners
	}{
		{"nobody is named", servicetest.IAMARN(servicetest.BobID, "user/x"), "", []kms.GrantOperation{"Encrypt"}, nil},
		{"a grantee without RetireGrant", servicetest.IAMARN(servicetest.BobID, "user/dora"), "",
			[]kms.GrantOperation{"Encrypt"}, nil},
		{"a grantee", servicetest.IAMARN(servicetest.BobID, "user/dora"), "",
			[]kms.GrantOperation{"Encrypt", "RetireGrant"}, []string{"dora"}},
		{"a grantee of the account", servicetest.IAMARN(servicetest.AliceID, "user/carl"), "",
			[]kms.GrantOperation{"RetireGrant"}, []string{"carl"}},
		{"a grantee that is an account", servicetest.BobRoot, "", []kms.GrantOperation{"RetireGrant"},
			[]string{"bob", "dora who"}},
		{"a retiring user", servicetest.IAMARN(servicetest.BobID, "user/x"),
			servicetest.IAMARN(servicetest.AliceID, "user/carl"), []kms.GrantOperation{"Encrypt"}, []string{"carl"}},
		{"a retiring user who is denied it", servicetest.IAMARN(servicetest.BobID, "user/x"),
			servicetest.IAMARN(servicetest.AliceID, "user/carl-not"), []kms.GrantOperation{"Encrypt"}, nil},
		{"a retiring user of another account", servicetest.IAMARN(servicetest.BobID, "user/x"),
			servicetest.IAMARN(servicetest.BobID, "user/dora"), []kms.GrantOperation{"Encrypt"}, []string{"dora"}},
		{"a retiring user of another account who is denied it", servicetest.IAMARN(servicetest.BobID, "user/x"),
			servicetest.IAMARN(servicetest.BobID, "user/dora-not"), []kms.GrantOperation{"Encrypt"}, nil},
		{"a retiring role", servicetest.IAMARN(servicetest.BobID, "user/x"),
			servicetest.IAMARN(servicetest.AliceID, "role/near"), []kms.GrantOperation{"Encrypt"}, []string{"near"}},
		{"a retiring role whose session has less", servicetest.IAMARN(servicetest.BobID, "user/x"),
			servicetest.IAMARN(servicetest.AliceID, "role/near-less"), []kms.GrantOperation{"Encrypt"}, nil},
		{"a retiring role of another account", servicetest.IAMARN(servicetest.BobID, "user/x"),
			servicetest.IAMARN(servicetest.BobID, "role/far"), []kms.GrantOperation{"Encrypt"}, []string{"far"}},
		{"a retiring account", servicetest.IAMARN(emilID, "user/x"), servicetest.BobRoot,
			[]kms.GrantOperation{"Encrypt"}, []string{"bob", "dora who"}},
		{"the retiring account is the key's", servicetest.IAMARN(emilID, "user/x"), servicetest.AliceRoot,
			[]kms.GrantOperation{"Encrypt"}, nil},
	} {
		for who, do := range people {
			may := slices.Contains(row.by, who) || slices.Contains(owners, who)
			key := w.CreateKey(w.Alice)
			make := func() *kms.CreateGrantAnswer {
				return w.Grant(t, &kms.CreateGrantRequest{KeyID: key, GranteePrincipal: row.grantee,
					RetiringPrincipal: row.retiring, Operations: row.operations})
			}
			g := make()
			name := row.name + ", by " + who
			_, byID := do(kms.OpRetireGrant, &kms.RetireGrantRequest{KeyID: servicetest.KeyARN(key),
				GrantID: g.GrantID})
			servicetest.Want(t, name, byID, map[bool]kms.Code{false: kms.CodeAccessDenied}[may])
			if may {
				if left := w.Grants(t, &kms.ListGrantsRequest{KeyID: key}); len(left) != 0 {
					t.Errorf("%s: left %v", name, left)
				}
				g = make()
			}
			_, byToken := do(kms.OpRetireGrant, &kms.RetireGrantRequest{GrantToken: g.GrantToken})
			servicetest.Want(t, name+" by token", byToken, map[bool]kms.Code{false: kms.CodeAccessDenied}[may])
			if may {
				continue
			}
			// The message is the same as for a grant or a key that does not exist.
			nothing, nowhere := strings.Repeat("0", 64), "00000000-0000-4000-8000-000000000001"
			_, missing := do(kms.OpRetireGrant, &kms.RetireGrantRequest{KeyID: servicetest.KeyARN(key),
				GrantID: nothing})
			_, keyless := do(kms.OpRetireGrant, &kms.RetireGrantRequest{KeyID: servicetest.KeyARN(nowhere),
				GrantID: nothing})
			if missing == nil || missing.Error() != byID.Error() || keyless == nil || strings.ReplaceAll(keyless.Error(), nowhere, key) != byID.Error() {
				t.Errorf("%s: %v, without the grant %v, without the key %v", name, byID, missing, keyless)
			}
			if strings.Contains(byToken.Error(), key) || strings.Contains(byToken.Error(), servicetest.AliceID) &&
				!strings.Contains(byToken.Error(), "User: arn:aws:"+"iam::"+servicetest.AliceID) &&
				!strings.Contains(byToken.Error(), "User: arn:aws:sts::"+servicetest.AliceID) {
				t.Errorf("%s: the refusal tells what the token hides: %v", name, byToken)
			}
			w.revoke(t, key, g.GrantID)
			_, ended := do(kms.OpRetireGrant, &kms.RetireGrantRequest{GrantToken: g.GrantToken})
			if ended == nil || ended.Error() != byToken.Error() {
				t.Errorf("%s: by token %v, after its end %v", name, byToken, ended)
			}
		}
	}
}

// If an account created a grant on another account's key, its root may retire the grant, but its other principals may
// not.
func TestIssuersRetireGrants(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	w.PutKeyPolicy(t, key, servicetest.DelegatingPolicy(servicetest.AllowTo(servicetest.BobRoot, "kms:CreateGrant")))
	dora := w.NewUserOf(t, w.Bob, "dora", servicetest.Permit("kms:*", "*"))
	create := func() string {
		return w.Must(t, dora, kms.OpCreateGrant, &kms.CreateGrantRequest{KeyID: servicetest.KeyARN(key),
			GranteePrincipal: servicetest.IAMARN(servicetest.BobID, "user/x"),
			Operations:       []kms.GrantOperation{"Encrypt"}}).(*kms.CreateGrantAnswer).GrantID
	}
	id := create()
	_, err := w.Do(dora, kms.OpRetireGrant, &kms.RetireGrantRequest{KeyID: servicetest.KeyARN(key), GrantID: id})
	servicetest.Want(t, "who created it", err, kms.CodeAccessDenied)
	w.Must(t, w.Bob, kms.OpRetireGrant, &kms.RetireGrantRequest{KeyID: servicetest.KeyARN(key), GrantID: id})
	id = create()
	w.Must(t, w.Alice, kms.OpRetireGrant, &kms.RetireGrantRequest{KeyID: key, GrantID: id})
}

// A retry of RetireGrant succeeds for the original caller, although the grant that allowed it is gone.
func TestRetirementIsRepeated(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	dora, carl, key := w.NewUserOf(t, w.Bob, "dora", ""), w.NewUserOf(t, w.Alice, "carl", ""), w.CreateKey(w.Alice)
	for who, arn := range map[servicetest.Credentials]string{dora: servicetest.IAMARN(servicetest.BobID, "user/dora"),
		carl: servicetest.IAMARN(servicetest.AliceID, "user/carl")} {
		g := w.Grant(t, &kms.CreateGrantRequest{KeyID: key, GranteePrincipal: servicetest.BobRoot,
			RetiringPrincipal: arn, Operations: []kms.GrantOperation{"Encrypt"}})
		call := servicetest.Call(who, kms.OpRetireGrant, &kms.RetireGrantRequest{GrantToken: g.GrantToken})
		call.IdempotencyKey = "id"
		for range 2 {
			_, err := w.Service.Do(t.Context(), call)
			servicetest.Want(t, arn, err, "")
		}
	}
	// The grant stays if the retiring principal loses its permission while the request is in flight.
	g := w.Grant(t, &kms.CreateGrantRequest{KeyID: key, GranteePrincipal: servicetest.BobRoot,
		RetiringPrincipal: servicetest.IAMARN(servicetest.AliceID, "user/carl"),
		Operations:        []kms.GrantOperation{"Encrypt"}})
	second := w.Cluster.Node(servicetest.Options{})
	w.SetFaults(servicetest.BeforeFirstProposal(func() {
		_, err := second.Do(w.Alice, kms.OpPutUserPolicy, &kms.PutInlinePolicyRequest{Name: "carl", PolicyName: "p",
			PolicyDocument: servicetest.Policy(servicetest.Statement("Deny", "kms:RetireGrant", "*"))})
		servicetest.Want(t, "deny", err, "")
	}))
	_, err := w.Do(carl, kms.OpRetireGrant, &kms.RetireGrantRequest{KeyID: key, GrantID: g.GrantID})
	servicetest.Want(t, "denied meanwhile", err, kms.CodeAccessDenied)
}

// A grant token gives no rights beyond its grant. An invalid token is rejected before anything about the key is
// revealed.
func TestGrantTokensTellNothing(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	carl, dora, key := w.NewUserOf(t, w.Alice, "carl", ""),
		w.NewUserOf(t, w.Bob, "dora", servicetest.Permit("kms:*", "*")), w.CreateKey(w.Alice)
	other := w.CreateKey(w.Alice)
	w.Must(t, w.Alice, kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/a", TargetKeyID: key})
	encrypt := func(who servicetest.Credentials, key string, tokens ...string) error {
		_, err := w.Do(who, kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: []byte("p"), GrantTokens: tokens})
		return err
	}
	g := w.Grant(t, &kms.CreateGrantRequest{KeyID: key, GranteePrincipal: servicetest.IAMARN(servicetest.AliceID,
		"user/carl"), Operations: []kms.GrantOperation{"Encrypt"}})
	servicetest.Want(t, "with its token", encrypt(carl, key, g.GrantToken), "")
	servicetest.Want(t, "without", encrypt(carl, key), "")
	servicetest.Want(t, "by alias", encrypt(carl, "alias/a", g.GrantToken), "")
	servicetest.Want(t, "another key", encrypt(carl, other, g.GrantToken), kms.CodeAccessDenied)
	servicetest.Want(t, "somebody else", encrypt(dora, servicetest.KeyARN(key), g.GrantToken), kms.CodeAccessDenied)
	blob := w.Encrypt(t, w.Alice, key, "p", nil)
	fake := servicetest.WithKeyID(t, blob, "00000000-0000-4000-8000-000000000001")
	for _, who := range []servicetest.Credentials{carl, dora, w.Bob} {
		for _, name := range []string{key, servicetest.KeyARN(key), other, servicetest.KeyARN(other),
			"00000000-0000-4000-8000-000000000001", servicetest.KeyARN("00000000-0000-4000-8000-000000000001"),
			"alias/a", "alias/none", strings.Replace(servicetest.KeyARN("x"), "key/x", "alias/a", 1),
			strings.Replace(servicetest.KeyARN("x"), "key/x", "alias/none", 1)} {
			servicetest.Want(t, "a token that is none, "+name, encrypt(who, name, "00"), kms.CodeInvalidGrantToken)
		}
		for _, ciphertext := range [][]byte{blob, fake} {
			_, err := w.Do(who, kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: ciphertext, GrantTokens: []string{"00"}})
			servicetest.Want(t, "a token that is none, by ciphertext", err, kms.CodeInvalidGrantToken)
		}
	}
	w.revoke(t, key, g.GrantID)
	servicetest.Want(t, "with the token of a grant that ended", encrypt(carl, key, g.GrantToken), kms.CodeAccessDenied)
}
