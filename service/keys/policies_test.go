package keys_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func (w *world) policyRecords(t *testing.T) int {
	t.Helper()
	servicetest.Want(t, "catch up", w.CatchUp(t.Context()), "")
	return live(w, fsm.KindPolicy)
}

// A policy document is stored byte for byte, whichever operation creates or changes the key. The default policy has no
// record.
func TestKeyPolicyIsKept(t *testing.T) {
	w := newWorld(t, servicetest.TwoRegions)
	second := w.Cluster.Node(servicetest.TwoRegions)
	first, there := w.In(servicetest.FirstRegion), w.In(servicetest.SecondRegion)
	own := kms.PolicyDocument("\t{\"Version\" : \"2012-10-17\",\r\n \"Statement\": " +
		servicetest.AllowTo(servicetest.AliceRoot, "kms:*") + " , \"Id\":\"é\"}\n\n")
	other := servicetest.DelegatingPolicy(servicetest.AllowTo(servicetest.BobRoot, "kms:Encrypt"))

	key := first.Must(t, kms.OpCreateKey,
		&kms.CreateKeyRequest{Policy: own, MultiRegion: true}).(*kms.KeyAnswer).Key.KeyID
	if got := first.Policy(t, key); got != string(own) {
		t.Errorf("made with %q, has %q", own, got)
	}
	a := first.Must(t, kms.OpReplicateKey, &kms.ReplicateKeyRequest{KeyID: key, ReplicaRegion: servicetest.SecondRegion,
		Policy: other}).(*kms.ReplicateKeyAnswer)
	if got := there.Policy(t, key); got != string(other) || a.Policy != got {
		t.Errorf("replicated with %q, has %q, answered %q", other, got, a.Policy)
	}
	if got := first.Policy(t, key); got != string(own) {
		t.Errorf("the replica's policy came to the primary key: %q", got)
	}
	put := first.Must(t, kms.OpPutKeyPolicy, &kms.PutKeyPolicyRequest{KeyID: key, Policy: other,
		PolicyName: "default"}).(*kms.GetKeyPolicyAnswer)
	if put.Policy != string(other) || first.Policy(t, key) != put.Policy || put.PolicyName != "default" ||
		put.KeyID != servicetest.KeyARN(key) {
		t.Errorf("put %+v", put)
	}
	if n := w.policyRecords(t); n != 2 {
		t.Errorf("%d policy records for two policies", n)
	}
	got, err := second.Do(w.Alice, kms.OpGetKeyPolicy, &kms.KeyRequest{KeyID: key})
	servicetest.Want(t, "another node", err, "")
	if got.(*kms.GetKeyPolicyAnswer).Policy != string(other) {
		t.Errorf("another node has %+v", got)
	}
	for _, do := range []servicetest.Caller{first, there} {
		do.Must(t, kms.OpPutKeyPolicy,
			&kms.PutKeyPolicyRequest{KeyID: key, Policy: servicetest.DefaultPolicy(servicetest.AliceID)})
		if got := do.Policy(t, key); got != string(servicetest.DefaultPolicy(servicetest.AliceID)) {
			t.Errorf("back to the default it is %s", got)
		}
	}
	plain := first.Must(t, kms.OpCreateKey, &kms.CreateKeyRequest{}).(*kms.KeyAnswer).Key.KeyID
	if got := first.Policy(t, plain); got != string(servicetest.DefaultPolicy(servicetest.AliceID)) {
		t.Errorf("without a policy it is %s", got)
	}
	if n := w.policyRecords(t); n != 0 {
		t.Errorf("%d policy records for default policies", n)
	}
}

// Every operation that takes a key policy refuses an invalid document and says where it is wrong.
func TestKeyPolicyIsRefused(t *testing.T) {
	w := newWorld(t, servicetest.TwoRegions)
	key := w.NewKey(t, w.Alice, servicetest.RegionalKey).KeyID
	of := func(size int) kms.PolicyDocument {
		d := string(servicetest.DelegatingPolicy())
		return kms.PolicyDocument(d + strings.Repeat(" ", size-len(d)))
	}
	for _, row := range []struct {
		name     string
		document kms.PolicyDocument
		code     kms.Code
		words    string
	}{
		{"no JSON", "{\n  \"Version\": x", kms.CodeMalformedPolicy, "line 2, column 14"},
		{"an unknown element", "{\"Version\":\"2012-10-17\",\n\n \"Sentence\":[]}", kms.CodeMalformedPolicy, "line 3, column 2"},
		{"no principal", `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"kms:*","Resource":"*"}]}`, kms.CodeMalformedPolicy, "line 1, column"},
		{"no resource", `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":"*","Action":"kms:*"}]}`, kms.CodeMalformedPolicy, "line 1, column"},
		{"no principal's ARN", servicetest.Policy(servicetest.AllowTo("alice", "kms:*")), kms.CodeMalformedPolicy,
			"line 1, column"},
		{"an unknown operator", servicetest.DelegatingPolicy(servicetest.AllowTo(servicetest.BobRoot, "kms:*",
			`{"Equals":{"a":"b"}}`)), kms.CodeMalformedPolicy, "line 1, column"},
		{"too long", of(32<<10 + 1), kms.CodeLimitExceeded, "32768"},
		{"longest", of(32 << 10), "", ""},
	} {
		for op, request := range map[*kms.Operation]any{
			kms.OpCreateKey:    &kms.CreateKeyRequest{Policy: row.document, BypassPolicyLockoutSafetyCheck: true},
			kms.OpPutKeyPolicy: &kms.PutKeyPolicyRequest{KeyID: key, Policy: row.document, BypassPolicyLockoutSafetyCheck: true},
			kms.OpReplicateKey: &kms.ReplicateKeyRequest{KeyID: key, ReplicaRegion: servicetest.SecondRegion,
				Policy: row.document, BypassPolicyLockoutSafetyCheck: true},
		} {
			before := w.Counts().Proposals
			_, err := w.Do(w.Alice, op, request)
			servicetest.Want(t, op.Name+", "+row.name, err, row.code)
			if err != nil && (!strings.Contains(err.Error(), row.words) || w.Counts().Proposals != before) {
				t.Errorf("%s, %s: %v", op.Name, row.name, err)
			}
		}
	}
	for _, q := range []*kms.PutKeyPolicyRequest{{KeyID: key}, {KeyID: key, Policy: servicetest.DelegatingPolicy(),
		PolicyName: "other"}} {
		if _, err := w.Do(w.Alice, kms.OpPutKeyPolicy, q); err == nil {
			t.Errorf("%+v is taken", q)
		}
	}
}

// A policy that neither the caller nor the account's root could change again is refused, unless the caller bypasses the
// check.
func TestLockoutSafetyCheck(t *testing.T) {
	w := newWorld(t, servicetest.TwoRegions)
	carl := w.NewUserOf(t, w.Alice, "carl", servicetest.Permit("kms:*", "*"))
	carlARN := servicetest.IAMARN(servicetest.AliceID, "user/carl")
	for _, row := range []struct {
		name     string
		who      servicetest.Credentials
		document kms.PolicyDocument
		kept     bool
	}{
		{"the account keeps it", carl,
			servicetest.Policy(servicetest.AllowTo(servicetest.AliceRoot, "kms:PutKeyPolicy")), true},
		{"the account is everyone", w.Alice, servicetest.Policy(servicetest.AllowTo("*", "kms:*")), true},
		{"only the caller keeps it", carl, servicetest.Policy(servicetest.AllowTo(carlARN, "kms:PutKeyPolicy")), true},
		{"another user keeps it", w.Alice, servicetest.Policy(servicetest.AllowTo(carlARN, "kms:PutKeyPolicy")), false},
		{"the root that calls keeps it", w.Alice,
			servicetest.Policy(servicetest.AllowTo(servicetest.AliceID, "kms:Put*")), true},
		{"nobody", w.Alice, servicetest.Policy(servicetest.AllowTo(servicetest.AliceRoot, "kms:Encrypt")), false},
		{"another account", w.Alice, servicetest.Policy(servicetest.AllowTo(servicetest.BobRoot, "kms:*")), false},
		{"a Deny for all", w.Alice, servicetest.DelegatingPolicy(servicetest.DenyTo("*", "kms:PutKeyPolicy")), false},
		{"a Deny for the caller", carl, servicetest.DelegatingPolicy(servicetest.DenyTo(carlARN, "kms:PutKeyPolicy")),
			true},
		{"a condition that does not hold", w.Alice, servicetest.Policy(servicetest.AllowTo(servicetest.AliceRoot,
			"kms:*", `{"IpAddress":{"aws:SourceIp":"198.51.100.0/24"}}`)), false},
		{"a condition that holds", w.Alice, servicetest.Policy(servicetest.AllowTo(servicetest.AliceRoot, "kms:*",
			`{"StringEquals":{"kms:KeySpec":"SYMMETRIC_DEFAULT"}}`)), true},
		{"a condition on what has no days", w.Alice, servicetest.Policy(servicetest.AllowTo(servicetest.AliceRoot,
			"kms:*", `{"NumericGreaterThanEquals":{"kms:TrailingDaysWithoutKeyUsage":"0"}}`)), false},
	} {
		key := w.NewKey(t, w.Alice, servicetest.RegionalKey).KeyID
		for _, bypass := range []bool{false, true} {
			code := kms.Code("")
			if !row.kept && !bypass {
				code = kms.CodeMalformedPolicy
			}
			name := fmt.Sprintf("%s, bypass %t", row.name, bypass)
			_, err := w.Do(row.who, kms.OpCreateKey, &kms.CreateKeyRequest{Policy: row.document, BypassPolicyLockoutSafetyCheck: bypass})
			servicetest.Want(t, "create: "+name, err, code)
			again := w.NewKey(t, w.Alice, servicetest.RegionalKey).KeyID
			_, err = w.Do(row.who, kms.OpReplicateKey, &kms.ReplicateKeyRequest{KeyID: again,
				ReplicaRegion: servicetest.SecondRegion, Policy: row.document, BypassPolicyLockoutSafetyCheck: bypass})
			servicetest.Want(t, "replicate: "+name, err, code)
		}
		_, err := w.Do(row.who, kms.OpPutKeyPolicy, &kms.PutKeyPolicyRequest{KeyID: key, Policy: row.document})
		servicetest.Want(t, "put: "+row.name, err, map[bool]kms.Code{false: kms.CodeMalformedPolicy}[row.kept])
	}
	// Conditions on aliases are evaluated against the key's actual aliases.
	key := w.CreateKey(w.Alice)
	named := servicetest.Policy(servicetest.AllowTo(servicetest.AliceRoot, "kms:*",
		`{"ForAnyValue:StringEquals":{"kms:ResourceAliases":"alias/named"}}`))
	_, err := w.Do(w.Alice, kms.OpPutKeyPolicy, &kms.PutKeyPolicyRequest{KeyID: key, Policy: named})
	servicetest.Want(t, "without the alias", err, kms.CodeMalformedPolicy)
	w.Must(t, w.Alice, kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/named", TargetKeyID: key})
	w.Must(t, w.Alice, kms.OpPutKeyPolicy, &kms.PutKeyPolicyRequest{KeyID: key, Policy: named})
}

// A policy cannot name a nonexistent identity of the caller's own account. The check reveals nothing about other
// accounts.
func TestPrincipalsOfKeyPolicies(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	w.Must(t, w.Alice, kms.OpCreateUser, &kms.CreateUserRequest{Name: "carl", Path: "/a/"})
	w.Must(t, w.Alice, kms.OpCreateRole,
		&kms.CreateRoleRequest{Name: "role", AssumeRolePolicyDocument: servicetest.TrustPolicy(servicetest.AliceRoot)})
	w.Must(t, w.Bob, kms.OpCreateUser, &kms.CreateUserRequest{Name: "dora"})
	key := w.CreateKey(w.Alice)
	for principal, code := range map[string]kms.Code{
		servicetest.AliceRoot: "", servicetest.AliceID: "", "*": "",
		servicetest.IAMARN(servicetest.AliceID, "user/a/carl"): "",
		servicetest.IAMARN(servicetest.AliceID, "role/role"):   "",
		servicetest.IAMARN(servicetest.AliceID, "user/carl"):   kms.CodeMalformedPolicy,
		servicetest.IAMARN(servicetest.AliceID, "user/a/CARL"): kms.CodeMalformedPolicy,
		servicetest.IAMARN(servicetest.AliceID, "user/a/dora"): kms.CodeMalformedPolicy,
		servicetest.IAMARN(servicetest.AliceID, "role/carl"):   kms.CodeMalformedPolicy,
		servicetest.IAMARN(servicetest.AliceID, "role/a/role"): kms.CodeMalformedPolicy,
		servicetest.IAMARN(servicetest.BobID, "user/dora"):     "",
		servicetest.IAMARN(servicetest.BobID, "user/nobody"):   "",
		servicetest.IAMARN("999999999999", "root"):             "",
		servicetest.IAMARN("999999999999", "user/x"):           "",
	} {
		_, err := w.Do(w.Alice, kms.OpPutKeyPolicy, &kms.PutKeyPolicyRequest{KeyID: key,
			Policy: servicetest.DelegatingPolicy(servicetest.AllowTo(principal, "kms:Encrypt"))})
		servicetest.Want(t, principal, err, code)
		if err != nil && !strings.Contains(err.Error(), principal) {
			t.Errorf("%s is not named: %v", principal, err)
		}
	}
}

// A key policy and identity policies decide together, on every node.
func TestKeyPolicyAndIdentityPolicies(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	second := w.Cluster.Node(servicetest.Options{})
	carlARN, key := servicetest.IAMARN(servicetest.AliceID, "user/carl"), w.CreateKey(w.Alice)
	carl := w.NewUserOf(t, w.Alice, "carl", "")
	for _, row := range []struct {
		name          string
		key, identity kms.PolicyDocument // "" means the default key policy, or no identity policy
		user, root    bool               // whether the user and the root are allowed
	}{
		{"default policy alone", "", "", false, true},
		{"default policy and identity policy", "", servicetest.Permit("kms:Encrypt", "*"), true, true},
		{"another action", "", servicetest.Permit("kms:Decrypt", "*"), false, true},
		{"another resource", "",
			servicetest.Permit("kms:*", servicetest.KeyARN("00000000-0000-4000-8000-000000000001")), false, true},
		{"its resource", "", servicetest.Permit("kms:*", servicetest.KeyARN(key)), true, true},
		{"key policy names the user", servicetest.DelegatingPolicy(servicetest.AllowTo(carlARN, "kms:Encrypt")), "",
			true,
			true},
		{"key policy names the user alone", servicetest.Policy(servicetest.AllowTo(carlARN, "kms:Encrypt")), "", true,
			false},
		{"no delegation", servicetest.Policy(servicetest.AllowTo(servicetest.AliceRoot, "kms:PutKeyPolicy")),
			servicetest.Permit("kms:*", "*"), false, false},
		{"everyone", servicetest.Policy(servicetest.AllowTo("*", "kms:Encrypt")), "", true, true},
		{"key policy denies", servicetest.DelegatingPolicy(servicetest.DenyTo(carlARN, "kms:Encrypt")),
			servicetest.Permit("kms:*", "*"), false, true},
		{"key policy allows and denies", servicetest.DelegatingPolicy(servicetest.AllowTo(carlARN, "kms:*"),
			servicetest.DenyTo("*", "kms:Encrypt")), "", false, false},
		{"identity policy denies", servicetest.DelegatingPolicy(servicetest.AllowTo(carlARN, "kms:Encrypt")),
			servicetest.Policy(servicetest.Statement("Allow", "kms:*", "*"),
				servicetest.Statement("Deny", "kms:Encrypt", "*")), false, true},
		{"key policy of another resource", servicetest.Policy(strings.Replace(servicetest.AllowTo(carlARN, "kms:*"),
			`"Resource":"*"`, `"Resource":"`+servicetest.KeyARN("none")+`"`, 1)), "", false, false},
	} {
		document := row.key
		if document == "" {
			document = servicetest.DefaultPolicy(servicetest.AliceID)
		}
		// The key's policy may lock everyone out, in which case the next row gets a new key.
		w.PutKeyPolicy(t, key, servicetest.DelegatingPolicy())
		w.PutKeyPolicy(t, key, document)
		w.Must(t, w.Alice, kms.OpPutUserPolicy, &kms.PutInlinePolicyRequest{Name: "carl", PolicyName: "p",
			PolicyDocument: servicetest.Permit("iam:None", "*")})
		w.PutInline(t, w.Alice, kms.OpPutUserPolicy, "carl", row.identity)
		caughtUp(t, w.Node, second)
		for _, n := range []*servicetest.Node{w.Node, second} {
			servicetest.Want(t, row.name+", user", servicetest.TryEncrypt(n, carl, key),
				map[bool]kms.Code{false: kms.CodeAccessDenied}[row.user])
			servicetest.Want(t, row.name+", root", servicetest.TryEncrypt(n, w.Alice, key),
				map[bool]kms.Code{false: kms.CodeAccessDenied}[row.root])
		}
		if _, err := w.Do(w.Alice, kms.OpPutKeyPolicy,
			&kms.PutKeyPolicyRequest{KeyID: key, Policy: servicetest.DefaultPolicy(servicetest.AliceID)}); err != nil {
			key = w.CreateKey(w.Alice)
		}
	}
}

// A change that a policy allowed is not applied if the policy has been replaced in the meantime.
func TestKeyPolicyChangesUnderAChange(t *testing.T) {
	carlARN := servicetest.IAMARN(servicetest.AliceID, "user/carl")
	with, without := servicetest.DelegatingPolicy(servicetest.AllowTo(carlARN, "kms:UpdateKeyDescription")),
		servicetest.DelegatingPolicy()
	for name, row := range map[string]struct {
		before, after kms.PolicyDocument
		code          kms.Code
	}{
		"own to own":              {with, without, kms.CodeAccessDenied},
		"own to default":          {with, servicetest.DefaultPolicy(servicetest.AliceID), kms.CodeAccessDenied},
		"own to one that lets it": {with, servicetest.DelegatingPolicy(servicetest.AllowTo(carlARN, "kms:*")), ""},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, servicetest.Options{})
			second := w.Cluster.Node(servicetest.Options{})
			carl, key := w.NewUserOf(t, w.Alice, "carl", ""), w.CreateKey(w.Alice)
			w.PutKeyPolicy(t, key, row.before)
			policy := w.Catalog.View().IDs().Policy(servicetest.AliceScope, key)
			w.SetFaults(servicetest.BeforeFirstProposal(func() {
				if row.code == "" { // Change only the policy's record, and leave the key's record as it is.
					w.Touch(t, func(catalog.IDs) fsm.Ref { return policy }, func(body any) {
						body.(*kms.Policy).Document = string(row.after)
					})
					return
				}
				_, err := second.Do(w.Alice, kms.OpPutKeyPolicy,
					&kms.PutKeyPolicyRequest{KeyID: key, Policy: row.after})
				servicetest.Want(t, "put", err, "")
			}))
			before := w.Counts().Proposals
			_, err := w.Do(carl, kms.OpUpdateKeyDescription, &kms.UpdateKeyDescriptionRequest{KeyID: key, Description: "d"})
			servicetest.Want(t, "describe", err, row.code)
			if n := w.Counts().Proposals - before; row.code != "" && n != 1 || row.code == "" && n != 2 {
				t.Errorf("%d proposals", n)
			}
		})
	}
	// The policy's own record is guarded too, not only the key's record.
	w := newWorld(t, servicetest.Options{})
	carl, key := w.NewUserOf(t, w.Alice, "carl", ""), w.CreateKey(w.Alice)
	w.PutKeyPolicy(t, key, with)
	w.SetFaults(servicetest.BeforeFirstProposal(func() {
		w.Touch(t, func(ids catalog.IDs) fsm.Ref { return ids.Policy(servicetest.AliceScope, key) }, func(body any) {
			body.(*kms.Policy).Document = string(without)
		})
	}))
	_, err := w.Do(carl, kms.OpUpdateKeyDescription, &kms.UpdateKeyDescriptionRequest{KeyID: key, Description: "d"})
	servicetest.Want(t, "the policy's record alone", err, kms.CodeAccessDenied)
}

// A repeated request returns the policy that it wrote, not a policy that was written later.
func TestKeyPolicyReplay(t *testing.T) {
	w := newWorld(t, servicetest.TwoRegions)
	second := w.Cluster.Node(servicetest.TwoRegions)
	key := w.NewKey(t, w.Alice, servicetest.RegionalKey).KeyID
	own, later := servicetest.DelegatingPolicy(servicetest.AllowTo(servicetest.BobRoot, "kms:Encrypt")),
		servicetest.DelegatingPolicy(servicetest.AllowTo(servicetest.BobRoot, "kms:Decrypt"))
	for name, row := range map[string]struct {
		op      *kms.Operation
		request any
		policy  kms.PolicyDocument
		region  string // region of the key that gets another policy
	}{
		"put own": {kms.OpPutKeyPolicy, &kms.PutKeyPolicyRequest{KeyID: key, Policy: own}, own,
			servicetest.FirstRegion},
		"put the default": {kms.OpPutKeyPolicy,
			&kms.PutKeyPolicyRequest{KeyID: key, Policy: servicetest.DefaultPolicy(servicetest.AliceID)},
			servicetest.DefaultPolicy(servicetest.AliceID), servicetest.FirstRegion},
		"replicate": {kms.OpReplicateKey, &kms.ReplicateKeyRequest{KeyID: key,
			ReplicaRegion: servicetest.SecondRegion, Policy: own}, own, servicetest.SecondRegion},
	} {
		call := servicetest.Call(w.Alice, row.op, row.request)
		call.IdempotencyKey = name
		answers := func(n *servicetest.Node) {
			t.Helper()
			result, err := n.Service.Do(t.Context(), call)
			servicetest.Want(t, name, err, "")
			got := ""
			switch a := result.Answer.(type) {
			case *kms.GetKeyPolicyAnswer:
				got = a.Policy
			case *kms.ReplicateKeyAnswer:
				got = a.Policy
			}
			if got != string(row.policy) {
				t.Errorf("%s: answered %s", name, got)
			}
		}
		answers(w.Node)
		w.In(row.region).Must(t, kms.OpPutKeyPolicy, &kms.PutKeyPolicyRequest{KeyID: key, Policy: later})
		answers(w.Node)
		answers(second)
		if got := w.In(row.region).Policy(t, key); got != string(later) {
			t.Errorf("%s: the repetition changed the policy to %s", name, got)
		}
	}
	// A caller that has lost the permission to put the policy is refused on a retry.
	carl := w.NewUserOf(t, w.Alice, "carl", servicetest.Permit("kms:*", "*"))
	call := servicetest.Call(carl, kms.OpPutKeyPolicy, &kms.PutKeyPolicyRequest{KeyID: key, Policy: own})
	call.IdempotencyKey = "carl"
	_, err := w.Service.Do(t.Context(), call)
	servicetest.Want(t, "put", err, "")
	w.PutKeyPolicy(t, key, servicetest.DelegatingPolicy(servicetest.DenyTo(servicetest.IAMARN(servicetest.AliceID,
		"user/carl"), "kms:PutKeyPolicy")))
	_, err = w.Service.Do(t.Context(), call)
	servicetest.Want(t, "put again", err, kms.CodeAccessDenied)
}

// A policy is deleted with its key.
func TestKeyPolicyGoesWithItsKey(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	w.PutKeyPolicy(t, key, servicetest.DelegatingPolicy(servicetest.AllowTo(servicetest.BobRoot, "kms:Encrypt")))
	w.ScheduleDeletion(t, key, 7)
	if n := w.policyRecords(t); n != 1 {
		t.Errorf("%d policy records", n)
	}
	if got := w.As(w.Alice).Policy(t,
		key); got != string(servicetest.DelegatingPolicy(servicetest.AllowTo(servicetest.BobRoot, "kms:Encrypt"))) {
		t.Errorf("while it is pending deletion the policy is %s", got)
	}
	w.Advance(8 * 24 * time.Hour)
	w.MustRunDue(t)
	if n := w.policyRecords(t); n != 0 {
		t.Errorf("%d policy records are left", n)
	}
	_, err := w.Do(w.Alice, kms.OpGetKeyPolicy, &kms.KeyRequest{KeyID: key})
	servicetest.Want(t, "gone", err, kms.CodeNotFound)
	servicetest.Want(t, "for another account", servicetest.TryEncrypt(w.Node, w.Bob, servicetest.KeyARN(key)),
		kms.CodeAccessDenied)
}
