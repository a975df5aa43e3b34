package iam_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func (w *world) simulate(t testing.TB, who servicetest.Credentials, q *kms.SimulateRequest) kms.Verdict {
	t.Helper()
	return w.Must(t, who, kms.OpSimulatePrincipalPolicy, q).(*kms.SimulateAnswer).Verdict
}

// whoCan returns the principals that WhoCan reports, reading all pages.
func (w *world) whoCan(t testing.TB, q kms.WhoCanRequest) (names, others []string) {
	t.Helper()
	for range 100 {
		a := w.Must(t, w.Alice, kms.OpWhoCan, &q).(*kms.WhoCanAnswer)
		for _, v := range a.Allowed {
			names = append(names, v.PrincipalARN)
		}
		others = append(others, a.Others...)
		if q.Marker = a.NextMarker; q.Marker == "" {
			return names, others
		}
	}
	t.Fatal("the pages have no end")
	return nil, nil
}

// simulable lists the operations that change nothing, so that a test can both simulate and call them.
var simulable = []*kms.Operation{kms.OpEncrypt, kms.OpDecrypt, kms.OpGenerateDataKey, kms.OpDescribeKey, kms.OpGetKeyPolicy, kms.OpListResourceTags, kms.OpListGrants}

// policyGenerator generates small random policies.
type policyGenerator struct{ *rand.Rand }

func (c policyGenerator) pick(all ...string) string { return all[c.IntN(len(all))] }

func (c policyGenerator) actions() string {
	return c.pick("kms:*", "kms:Encrypt", "kms:Decrypt kms:Encrypt", "kms:Generate* kms:Describe*", "kms:Get* kms:List*", "*", "kms:e?crypt")
}

func (c policyGenerator) condition() []string {
	return [][]string{nil, nil, nil,
		{`{"StringEquals":{"kms:KeySpec":"` + c.pick("SYMMETRIC_DEFAULT", "RSA_2048") + `"}}`},
		{`{"StringEquals":{"aws:ResourceTag/Team":"` + c.pick("blue", "red") + `"}}`},
		{`{"StringEquals":{"aws:PrincipalTag/Team":"` + c.pick("blue", "red") + `"}}`},
		{`{"ArnLike":{"aws:PrincipalArn":"*:` + c.pick("user", "role") + `/*"}}`},
	}[c.IntN(7)]
}

func (c policyGenerator) effect() string { return c.pick("Allow", "Allow", "Allow", "Deny") }

func (c policyGenerator) identity(key string) kms.PolicyDocument {
	var all []string
	for range 1 + c.IntN(3) {
		all = append(all, servicetest.Statement(c.effect(), c.actions(), c.pick("*", servicetest.KeyARN(key),
			servicetest.KeyARN("*"), servicetest.KeyARN("none")), c.condition()...))
	}
	return servicetest.Policy(all...)
}

func (c policyGenerator) key(principals []string) kms.PolicyDocument {
	var all []string
	if c.IntN(3) > 0 {
		all = append(all, servicetest.AllowTo(servicetest.AliceRoot, c.actions()))
	}
	for range 1 + c.IntN(3) {
		all = append(all, servicetest.KeyStatement(c.effect(),
			c.pick(append(principals, servicetest.AliceRoot, "*")...), c.actions(), c.condition()))
	}
	// Alice keeps the permissions that the test needs, because her root is simulated too.
	return servicetest.Policy(append(all, servicetest.AllowTo(servicetest.AliceRoot,
		"kms:PutKeyPolicy kms:CreateGrant kms:WhoCan", `{"StringEquals":{"aws:PrincipalType":"Account"}}`))...)
}

// TestSimulationsComeTrue checks, with random policies, boundaries and grants, that simulations and WhoCan agree with
// real calls.
func TestSimulationsComeTrue(t *testing.T) {
	w := newWorld(t, servicetest.SessionOptions)
	c := policyGenerator{rand.New(rand.NewPCG(1, 2))}
	arns := []string{servicetest.AliceRoot, servicetest.IAMARN(servicetest.AliceID, "user/carl"),
		servicetest.IAMARN(servicetest.AliceID, "user/cora"), servicetest.IAMARN(servicetest.AliceID, "role/role")}
	people := map[string]servicetest.Caller{
		arns[0]: w.As(w.Alice), arns[1]: w.As(w.NewUserOf(t, w.Alice, "carl", "")),
		arns[2]: w.As(w.NewUserOf(t, w.Alice, "cora", "")),
		arns[3]: w.NewSession(t, w.Alice, "role", ""),
	}
	w.Must(t, w.Alice, kms.OpTagUser, &kms.TagIdentityRequest{Name: "carl", Tags: map[string]string{"Team": "blue"}})
	w.Must(t, w.Alice, kms.OpTagRole, &kms.TagIdentityRequest{Name: "role", Tags: map[string]string{"Team": "red"}})
	bound := w.NewPolicy(t, "bound", servicetest.Permit("kms:Encrypt kms:Get*", "*"))
	blob := w.Encrypt(t, w.Alice, w.CreateKey(w.Alice), servicetest.Message, nil)
	seen := map[string]int{}
	for round := range 60 {
		key := w.NewKey(t, w.Alice, &kms.CreateKeyRequest{Tags: map[string]string{"Team": c.pick("blue", "red")}}).KeyID
		w.PutInline(t, w.Alice, kms.OpPutUserPolicy, "carl", c.identity(key))
		w.PutInline(t, w.Alice, kms.OpPutRolePolicy, "role", c.identity(key))
		if c.IntN(2) == 0 {
			w.Must(t, w.Alice, kms.OpPutUserPermissionsBoundary,
				&kms.PutBoundaryRequest{Name: "carl", PermissionsBoundary: bound})
			w.Must(t, w.Alice, kms.OpPutRolePermissionsBoundary,
				&kms.PutBoundaryRequest{Name: "role", PermissionsBoundary: bound})
		} else {
			w.Must(t, w.Alice, kms.OpDeleteUserPermissionsBoundary, &kms.IdentityRequest{Name: "carl"})
			w.Must(t, w.Alice, kms.OpDeleteRolePermissionsBoundary, &kms.IdentityRequest{Name: "role"})
		}
		own := c.key(arns[1:])
		w.PutKeyPolicy(t, key, own)
		for range c.IntN(2) {
			w.Must(t, w.Alice, kms.OpCreateGrant, &kms.CreateGrantRequest{KeyID: key, GranteePrincipal: c.pick(arns...),
				Operations: []kms.GrantOperation{"Encrypt", "DescribeKey"}})
		}
		// A simulation evaluates the key's policies as they are, whatever the simulating caller may do with the key.
		for _, op := range simulable {
			var can []string
			for _, arn := range arns {
				request := servicetest.ValidRequests[op].Request(&servicetest.Subject{Name: key, Ciphertext: blob})
				if q, ok := request.(*kms.DecryptRequest); ok {
					q.KeyID = key
				}
				_, err := people[arn](op, request)
				code := kms.CodeOf(err)
				if code != "" && code != kms.CodeAccessDenied && code != kms.CodeIncorrectKey {
					t.Fatalf("%s by %s: %v", op.Name, arn, err)
				}
				if code != kms.CodeAccessDenied {
					can = append(can, arn)
				}
			}
			q := kms.WhoCanRequest{KeyID: key, Action: c.pick(op.Action, strings.ToLower(op.Action)), Limit: 1 + c.IntN(5)}
			if _, err := w.Do(w.Alice, kms.OpWhoCan, &q); kms.CodeOf(err) == kms.CodeAccessDenied {
				continue // The random policy denies the call.
			}
			names, _ := w.whoCan(t, q)
			known := func(arn string) bool { return !slices.Contains(arns, arn) }
			names = slices.DeleteFunc(names, known)
			slices.Sort(names)
			slices.Sort(can)
			if !slices.Equal(names, can) {
				t.Errorf("round %d: %s is said to be for %v, is for %v, with %s", round, op.Action, names, can, own)
			}
			for _, arn := range arns {
				s := &kms.SimulateRequest{PrincipalARN: arn, Action: op.Action, Resource: key}
				answer, err := w.Do(w.Alice, kms.OpSimulatePrincipalPolicy, s)
				if kms.CodeOf(err) == kms.CodeAccessDenied {
					continue // The random policy does not let alice read the key's policy.
				}
				servicetest.Want(t, "simulate", err, "")
				v := answer.(*kms.SimulateAnswer).Verdict
				seen[v.Decision+" "+v.Source]++
				if (v.Decision == "allowed") != slices.Contains(can, arn) {
					t.Errorf("round %d: %s by %s: %+v, but they are %v, with %s", round, op.Action, arn, v, can, own)
				}
			}
		}
	}
	for _, kind := range []string{"allowed key policy", "allowed identity policy", "allowed grant", "explicitDeny key policy", "explicitDeny identity policy", "implicitDeny permissions boundary", "implicitDeny identity policy", "implicitDeny"} {
		if seen[strings.TrimSpace(kind)]+seen[kind+" "] == 0 {
			t.Errorf("no verdict was %q: %v", kind, seen)
		}
	}
}

// TestVerdictsNameTheirStatement checks that a verdict names the policy and statement that decided.
func TestVerdictsNameTheirStatement(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	carlARN, key := servicetest.IAMARN(servicetest.AliceID, "user/carl"), w.CreateKey(w.Alice)
	w.NewUserOf(t, w.Alice, "carl", servicetest.Policy(servicetest.Statement("Allow", "kms:None", "*"),
		strings.Replace(servicetest.Statement("Allow", "kms:Encrypt", "*"), "{", `{"Sid":"Uses",`, 1)))
	attached := w.NewPolicy(t, "attached", servicetest.Policy(servicetest.Statement("Deny", "kms:Sign", "*")))
	w.Must(t, w.Alice, kms.OpAttachUserPolicy, &kms.AttachPolicyRequest{Name: "carl", PolicyARN: attached})
	w.NewGroup(t, "staff", servicetest.Permit("kms:Verify", "*"), "carl")
	w.PutKeyPolicy(t, key, servicetest.DelegatingPolicy(strings.Replace(servicetest.AllowTo(carlARN, "kms:Decrypt"),
		"{",
		`{"Sid":"Opens",`, 1), servicetest.DenyTo(carlARN, "kms:DisableKey")))
	grant := w.Grant(t, &kms.CreateGrantRequest{KeyID: key, GranteePrincipal: carlARN,
		Operations: []kms.GrantOperation{"GenerateDataKey"}}).GrantID
	for _, row := range []struct {
		action, resource, decision, source, policy, sid string
		statement                                       int // -1 for no statement
		grant                                           string
	}{
		{"kms:Encrypt", key, "allowed", "identity policy", carlARN + " p", "Uses", 1, ""},
		{"kms:Encrypt", servicetest.KeyARN(key), "allowed", "identity policy", carlARN + " p", "Uses", 1, ""},
		{"kms:Decrypt", key, "allowed", "key policy", servicetest.KeyARN(key), "Opens", 1, ""},
		{"KMS:decrypt", key, "allowed", "key policy", servicetest.KeyARN(key), "Opens", 1, ""},
		{"kms:DisableKey", key, "explicitDeny", "key policy", servicetest.KeyARN(key), "", 2, ""},
		{"kms:Sign", key, "explicitDeny", "identity policy", attached, "", 0, ""},
		{"kms:Verify", key, "allowed", "identity policy", servicetest.IAMARN(servicetest.AliceID, "group/staff") + " p",
			"", 0, ""},
		{"kms:GenerateDataKey", key, "allowed", "grant", "", "", -1, grant},
		{"kms:generatedatakey", key, "allowed", "grant", "", "", -1, grant},
		{"kms:EnableKey", key, "implicitDeny", "identity policy", "", "", -1, ""},
		{"kms:ListKeys", "", "implicitDeny", "identity policy", "", "", -1, ""},
		{"iam:GetUser", carlARN, "implicitDeny", "identity policy", "", "", -1, ""},
	} {
		v := w.simulate(t, w.Alice, &kms.SimulateRequest{PrincipalARN: carlARN, Action: row.action,
			Resource: row.resource})
		number := -1
		if v.Statement != nil {
			number = *v.Statement
		}
		if row.decision == "implicitDeny" { // For an implicit deny, only the decision is guaranteed, not the policy.
			number, v.PolicyID, v.StatementID = row.statement, row.policy, row.sid
		}
		if v.Decision != row.decision || v.Source != row.source || v.PolicyID != row.policy || v.StatementID != row.sid || number != row.statement || v.GrantID != row.grant || v.Reason == "" || v.PrincipalARN != carlARN {
			t.Errorf("%s of %s: %+v", row.action, row.resource, v)
		}
	}
	if v := w.simulate(t, w.Alice, &kms.SimulateRequest{PrincipalARN: servicetest.AliceRoot,
		Action: "lockstep:Seal"}); v.Decision == "allowed" {
		t.Errorf("a tenant may seal: %+v", v)
	}
}

// TestSimulatedContext checks that a simulation sees the given condition keys and those of the principal and the key,
// but none from the request that runs the simulation.
func TestSimulatedContext(t *testing.T) {
	w := newWorld(t, servicetest.SessionOptions)
	carlARN, key := servicetest.IAMARN(servicetest.AliceID, "user/carl"), w.CreateKey(w.Alice)
	w.NewUserOf(t, w.Alice, "carl", "")
	w.NewSession(t, w.Alice, "role", "")
	for _, row := range []struct {
		condition string
		given     map[string][]string
		ok        bool
	}{
		{`{"IpAddress":{"aws:SourceIp":"192.0.2.0/24"}}`, nil, false}, // the address of the simulating caller
		{`{"IpAddress":{"aws:SourceIp":"192.0.2.0/24"}}`, map[string][]string{"AWS:sourceip": {"192.0.2.9"}}, true},
		{`{"Null":{"aws:UserAgent":"true","aws:SecureTransport":"true"}}`, nil, true},
		{`{"StringEquals":{"kms:EncryptionContext:App":"shop"}}`, nil, false},
		{`{"StringEquals":{"kms:EncryptionContext:App":"shop"}}`, map[string][]string{"kms:EncryptionContext:App": {"shop"}}, true},
		{`{"ForAllValues:StringEquals":{"kms:EncryptionContextKeys":["App"]},"Null":{"kms:EncryptionContextKeys":"false"}}`, map[string][]string{"kms:EncryptionContext:App": {"shop"}}, true},
		{`{"StringEquals":{"aws:RequestTag/a":"b"}}`, map[string][]string{"aws:RequestTag/a": {"b"}}, true},
		{`{"ForAllValues:StringEquals":{"aws:TagKeys":["a","b"]},"Null":{"aws:TagKeys":"false"}}`, map[string][]string{"aws:TagKeys": {"a", "b"}}, true},
		{`{"ForAllValues:StringEquals":{"aws:TagKeys":["a"]}}`, map[string][]string{"aws:TagKeys": {"a", "b"}}, false},
		{`{"StringEquals":{"kms:KeySpec":"SYMMETRIC_DEFAULT","aws:ResourceAccount":"` + servicetest.AliceID +
			`","aws:RequestedRegion":"us-east-1"}}`, nil, true},
		{`{"DateGreaterThan":{"aws:CurrentTime":"2020-01-01T00:00:00Z"}}`, nil, true},
	} {
		for _, who := range []string{"user/carl", "role/role"} {
			op := map[string]*kms.Operation{"user/carl": kms.OpPutUserPolicy, "role/role": kms.OpPutRolePolicy}[who]
			w.PutInline(t, w.Alice, op, who[5:], servicetest.Permit("kms:Encrypt", "*", row.condition))
			v := w.simulate(t, w.Alice, &kms.SimulateRequest{PrincipalARN: servicetest.IAMARN(servicetest.AliceID, who),
				Action: "kms:Encrypt", Resource: key, Context: row.given})
			if (v.Decision == "allowed") != row.ok {
				t.Errorf("%s of %s with %v: %+v", row.condition, who, row.given, v)
			}
		}
	}
	// A role is simulated with a session that was issued now.
	w.PutInline(t, w.Alice, kms.OpPutRolePolicy, "role",
		servicetest.Policy(servicetest.Statement("Allow", "kms:*", "*"),
			servicetest.Statement("Deny", "*", "*", `{"DateLessThan":{"aws:TokenIssueTime":"2020-01-01T00:00:00Z"}}`)))
	if v := w.simulate(t, w.Alice, &kms.SimulateRequest{PrincipalARN: servicetest.IAMARN(servicetest.AliceID,
		"role/role"), Action: "kms:Encrypt", Resource: key}); v.Decision != "allowed" {
		t.Errorf("a new session: %+v", v)
	}
	// Grant constraints also see the encryption context, and the days without use are available for keys.
	w.PutInline(t, w.Alice, kms.OpPutUserPolicy, "carl",
		servicetest.Permit("kms:DisableKey", "*", `{"NumericLessThan":{"kms:TrailingDaysWithoutKeyUsage":"1"}}`))
	w.Grant(t, &kms.CreateGrantRequest{KeyID: key, GranteePrincipal: carlARN,
		Operations:  []kms.GrantOperation{"Decrypt"},
		Constraints: &kms.GrantConstraints{EncryptionContextEquals: map[string]string{"App": "shop"}}})
	for _, row := range []struct {
		action, value, decision string
	}{{"kms:Decrypt", "shop", "allowed"}, {"kms:Decrypt", "bank", "implicitDeny"}, {"kms:disablekey", "", "allowed"}} {
		v := w.simulate(t, w.Alice, &kms.SimulateRequest{PrincipalARN: carlARN, Action: row.action, Resource: key,
			Context: map[string][]string{"kms:EncryptionContext:App": {row.value}}})
		if v.Decision != row.decision {
			t.Errorf("%+v: %+v", row, v)
		}
	}
}

// TestRightsToSimulate checks that the caller needs permission both for the principal and for the key whose policy the
// response reveals.
func TestRightsToSimulate(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key, theirs := w.CreateKey(w.Alice), w.CreateKey(w.Bob)
	w.NewUserOf(t, w.Alice, "cora", "")
	carl := w.NewUserOf(t, w.Alice, "carl", "")
	simulate, who := "iam:SimulatePrincipalPolicy", "kms:WhoCan"
	bobs := "arn:aws:kms:us-east-1:" + servicetest.BobID + ":key/" + theirs
	for _, row := range []struct {
		name     string
		identity kms.PolicyDocument
		q        any
		code     kms.Code
	}{
		{"none", servicetest.Permit("kms:GetKeyPolicy "+who, "*"),
			&kms.SimulateRequest{PrincipalARN: servicetest.IAMARN(servicetest.AliceID, "user/cora"),
				Action: "kms:Encrypt", Resource: key}, kms.CodeAccessDenied},
		{"both", servicetest.Permit("kms:GetKeyPolicy "+simulate, "*"),
			&kms.SimulateRequest{PrincipalARN: servicetest.IAMARN(servicetest.AliceID, "user/cora"),
				Action: "kms:Encrypt", Resource: key}, ""},
		{"not the key", servicetest.Permit(simulate, "*"),
			&kms.SimulateRequest{PrincipalARN: servicetest.IAMARN(servicetest.AliceID, "user/cora"),
				Action: "kms:Encrypt", Resource: key}, kms.CodeAccessDenied},
		{"no key", servicetest.Permit(simulate, "*"),
			&kms.SimulateRequest{PrincipalARN: servicetest.IAMARN(servicetest.AliceID, "user/cora"),
				Action: "kms:ListKeys"}, ""},
		{"another principal", servicetest.Permit("kms:GetKeyPolicy "+simulate,
			servicetest.IAMARN(servicetest.AliceID, "user/carl")+" "+servicetest.KeyARN(key)),
			&kms.SimulateRequest{PrincipalARN: servicetest.IAMARN(servicetest.AliceID, "user/cora"),
				Action: "kms:Encrypt", Resource: key}, kms.CodeAccessDenied},
		{"nobody, without rights", servicetest.Permit("kms:None", "*"),
			&kms.SimulateRequest{PrincipalARN: servicetest.IAMARN(servicetest.AliceID, "user/nobody"),
				Action: "kms:Encrypt"}, kms.CodeAccessDenied},
		{"nobody", servicetest.Permit(simulate, "*"),
			&kms.SimulateRequest{PrincipalARN: servicetest.IAMARN(servicetest.AliceID, "user/nobody"),
				Action: "kms:Encrypt"}, kms.CodeNotFound},
		{"of another account", servicetest.Permit("kms:* iam:*", "*"),
			&kms.SimulateRequest{PrincipalARN: servicetest.BobRoot, Action: "kms:Encrypt"}, kms.CodeNotFound},
		{"a key of another account", servicetest.Permit("kms:* iam:*", "*"),
			&kms.SimulateRequest{PrincipalARN: servicetest.AliceRoot, Action: "kms:Encrypt", Resource: bobs},
			kms.CodeAccessDenied},
		{"no action", servicetest.Permit("kms:* iam:*", "*"), &kms.SimulateRequest{PrincipalARN: servicetest.AliceRoot,
			Action: "Encrypt"}, kms.CodeValidation},
		{"no key of that name", servicetest.Permit("kms:* iam:*", "*"),
			&kms.SimulateRequest{PrincipalARN: servicetest.AliceRoot, Action: "kms:Encrypt", Resource: "alias/none"},
			kms.CodeNotFound},

		{"who, none", servicetest.Permit("kms:GetKeyPolicy", "*"),
			&kms.WhoCanRequest{KeyID: key, Action: "kms:Encrypt"}, kms.CodeAccessDenied},
		{"who, not the key", servicetest.Permit(simulate, "*"), &kms.WhoCanRequest{KeyID: key, Action: "kms:Encrypt"},
			kms.CodeAccessDenied},
		{"who, not everybody", servicetest.Permit(simulate+" "+who,
			servicetest.IAMARN(servicetest.AliceID, "user/*")+" "+servicetest.KeyARN(key)),
			&kms.WhoCanRequest{KeyID: key, Action: "kms:Encrypt"}, kms.CodeAccessDenied},
		{"who, both", servicetest.Permit(simulate+" "+who, "*"), &kms.WhoCanRequest{KeyID: key, Action: "kms:Encrypt"},
			""},
		{"who, of another account", servicetest.Permit("kms:* iam:*", "*"),
			&kms.WhoCanRequest{KeyID: bobs, Action: "kms:Encrypt"}, kms.CodeAccessDenied},
		{"who, limit", servicetest.Permit("kms:* iam:*", "*"), &kms.WhoCanRequest{KeyID: key, Action: "kms:Encrypt",
			Limit: 1001}, kms.CodeValidation},
		{"who, marker", servicetest.Permit("kms:* iam:*", "*"), &kms.WhoCanRequest{KeyID: key, Action: "kms:Encrypt",
			Marker: "x"}, kms.CodeInvalidMarker},
	} {
		w.PutInline(t, w.Alice, kms.OpPutUserPolicy, "carl", row.identity)
		op := kms.OpSimulatePrincipalPolicy
		if _, ok := row.q.(*kms.WhoCanRequest); ok {
			op = kms.OpWhoCan
		}
		_, err := w.Do(carl, op, row.q)
		servicetest.Want(t, row.name, err, row.code)
	}
}

// TestWhoCanPages checks that WhoCan examines every identity of the account once, whatever the page size, and lists the
// external principals in the key's policy and grants.
func TestWhoCanPages(t *testing.T) {
	w := newWorld(t, servicetest.SessionOptions)
	key := w.CreateKey(w.Alice)
	expected := []string{servicetest.AliceRoot}
	for i := range 12 {
		name := fmt.Sprintf("user-%02d", i)
		w.Must(t, w.Alice, kms.OpCreateUser, &kms.CreateUserRequest{Name: name})
		if i%3 == 0 {
			w.PutInline(t, w.Alice, kms.OpPutUserPolicy, name, servicetest.Permit("kms:Encrypt", "*"))
			expected = append(expected, servicetest.IAMARN(servicetest.AliceID, "user/"+name))
		}
	}
	w.NewGroup(t, "group", servicetest.Permit("kms:Encrypt", "*"), "user-01")
	w.NewSession(t, w.Alice, "role", servicetest.Permit("kms:Encrypt", "*"))
	expected = append(expected, servicetest.IAMARN(servicetest.AliceID, "user/user-01"),
		servicetest.IAMARN(servicetest.AliceID, "role/role"))
	slices.Sort(expected)
	doraARN := servicetest.IAMARN(servicetest.BobID, "user/dora")
	w.PutKeyPolicy(t, key, servicetest.DelegatingPolicy(servicetest.AllowTo(servicetest.BobRoot, "kms:Decrypt")))
	w.Grant(t, &kms.CreateGrantRequest{KeyID: key, GranteePrincipal: doraARN,
		Operations: []kms.GrantOperation{"Encrypt"}})
	for _, limit := range []int{0, 1, 2, 5, 100} {
		names, others := w.whoCan(t, kms.WhoCanRequest{KeyID: key, Action: "kms:Encrypt", Limit: limit})
		slices.Sort(names)
		if !slices.Equal(names, expected) {
			t.Errorf("in pages of %d: %v, want %v", limit, names, expected)
		}
		if !slices.Equal(others, []string{servicetest.BobRoot, doraARN}) {
			t.Errorf("in pages of %d the others are %v", limit, others)
		}
	}
}

// TestSimulationsKnowWhatTheyAreGiven checks that a simulation has the condition keys of request parameters only if
// they are given explicitly.
func TestSimulationsKnowWhatTheyAreGiven(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	w.NewUserOf(t, w.Alice, "carl", "")
	for _, c := range []struct{ name, value, action string }{
		{"kms:EncryptionAlgorithm", "SYMMETRIC_DEFAULT", "kms:Encrypt"}, {"kms:EncryptionAlgorithm", "SYMMETRIC_DEFAULT", "kms:GenerateDataKey"},
		{"kms:EncryptionAlgorithm", "SYMMETRIC_DEFAULT", "kms:GenerateDataKeyPair"}, {"kms:GrantIsForAWSResource", "false", "kms:ListGrants"},
		{"kms:GrantIsForAWSResource", "false", "kms:CreateGrant"},
	} {
		w.PutInline(t, w.Alice, kms.OpPutUserPolicy, "carl",
			servicetest.Permit(c.action, "*", `{"StringEquals":{"`+c.name+`":"`+c.value+`"}}`))
		q := &kms.SimulateRequest{PrincipalARN: "arn:aws:iam::" + servicetest.AliceID + ":user/carl", Action: c.action,
			Resource: key}
		if v := w.simulate(t, w.Alice, q); v.Decision != "implicitDeny" {
			t.Errorf("%s without %s: %s", c.action, c.name, v.Decision)
		}
		q.Context = map[string][]string{c.name: {c.value}}
		if v := w.simulate(t, w.Alice, q); v.Decision != "allowed" {
			t.Errorf("%s with %s: %s", c.action, c.name, v.Decision)
		}
	}
}

func TestSimulatingAMissingRole(t *testing.T) {
	w, _ := servicetest.AliceWorld(t, servicetest.Options{})
	w.NewUser(t, "u", "")
	q := &kms.SimulateRequest{PrincipalARN: servicetest.IAMARN(servicetest.AliceID, "user/u"),
		Action: "sts:AssumeRole", Resource: servicetest.IAMARN(servicetest.AliceID, "role/missing")}
	v := w.Must(t, w.Alice, kms.OpSimulatePrincipalPolicy, q).(*kms.SimulateAnswer).Verdict
	if v.Decision != "implicitDeny" {
		t.Errorf("%+v", v)
	}
}
