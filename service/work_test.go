package service_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// TestPoliciesThatTakeTooLong checks that a caller whose policies are too slow to evaluate is refused with a reason,
// unless another policy allows the request first.
func TestPoliciesThatTakeTooLong(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key, dora := w.CreateKey(w.Alice), w.NewUser(t, "dora", "")
	w.FillGroups(t, "dora", servicetest.FullPolicy(servicetest.HostileValue))
	encrypt := &kms.EncryptRequest{KeyID: key, Plaintext: []byte("p"), EncryptionContext: servicetest.LongContext}
	_, err := w.Do(dora, kms.OpEncrypt, encrypt)
	servicetest.Want(t, "a long context", err, kms.CodeLimitExceeded)
	if !strings.Contains(kms.AsError(err).Message, "policies") {
		t.Errorf("the refusal does not say why: %v", err)
	}
	records := w.Records()
	if last := records[len(records)-1]; last["errorCode"] != string(kms.CodeLimitExceeded) {
		t.Errorf("recorded as %v", last["errorCode"])
	}
	_, err = w.Do(dora, kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: []byte("p"), EncryptionContext: map[string]string{"x": "a", "d": "b"}})
	servicetest.Want(t, "a short context", err, kms.CodeAccessDenied)
	w.PutPolicy(t, "user/", "dora", servicetest.Permit("kms:Encrypt", "*"))
	_, err = w.Do(dora, kms.OpEncrypt, encrypt)
	servicetest.Want(t, "a policy that allows", err, "")
}

// TestWhoCanEndsItsPage checks that WhoCan ends a page early if its decisions take too long, and resumes at its marker.
func TestWhoCanEndsItsPage(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	// The condition key has 1000 values in the policy and many in the request, and none of them match.
	values := make([]string, 900)
	for i := range values {
		values[i] = fmt.Sprint(i)
	}
	slow := servicetest.Permit("kms:Encrypt", "*", `{"StringNotEquals":{"kms:KeySpec":["`+strings.Join(values,
		`","`)+`"]}}`)
	w.NewGroup(t, "slow", "")
	for i := range servicetest.MaxAttached {
		w.Must(t, w.Alice, kms.OpAttachGroupPolicy, &kms.AttachPolicyRequest{Name: "slow",
			PolicyARN: w.NewPolicy(t, fmt.Sprint("slow-", i), neverAllowing(slow, i))})
	}
	const users = 300
	for i := range users {
		name := fmt.Sprintf("u%03d", i)
		w.Must(t, w.Alice, kms.OpCreateUser, &kms.CreateUserRequest{Name: name})
		w.Must(t, w.Alice, kms.OpAddUserToGroup, &kms.GroupMemberRequest{Name: "slow", UserName: name})
	}
	found, pages := 0, 0
	for marker := ""; pages == 0 || marker != ""; pages++ {
		a := w.Must(t, w.Alice, kms.OpWhoCan, &kms.WhoCanRequest{KeyID: key, Action: "kms:Encrypt", Limit: 1000,
			Marker: marker}).(*kms.WhoCanAnswer)
		found, marker = found+len(a.Allowed), a.NextMarker
	}
	if found != users+1 || pages < 2 {
		t.Errorf("%d of %d may, on %d pages", found, users+1, pages)
	}
}

// neverAllowing returns a variant of document that never allows anything. The last policy of a group is returned
// unchanged.
func neverAllowing(document kms.PolicyDocument, i int) kms.PolicyDocument {
	if i == servicetest.MaxAttached-1 {
		return document
	}
	return kms.PolicyDocument(strings.Replace(string(document), "StringNotEquals", "StringEquals", 1))
}

// TestSlowPolicyHidesItsKeyOnly checks that a key whose policy is too expensive does not prevent other keys from being
// listed.
func TestSlowPolicyHidesItsKeyOnly(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	tags := map[string]string{"a": "b"}
	w.NewKey(t, w.Alice, &kms.CreateKeyRequest{Tags: tags})
	slow := w.NewKey(t, w.Alice, &kms.CreateKeyRequest{Tags: tags}).KeyID
	for i := range 10 {
		w.Must(t, w.Alice, kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: fmt.Sprintf("alias/%d%s", i,
			strings.Repeat("a", 240)), TargetKeyID: slow})
	}
	w.Must(t, w.Alice, kms.OpPutKeyPolicy, &kms.PutKeyPolicyRequest{KeyID: slow, Policy: kms.PolicyDocument(
		`{"Version":"2012-10-17","Statement":[
		{"Effect":"Allow","Principal":{"AWS":"` + servicetest.IAMARN(servicetest.AliceID,
			"root") + `"},"Action":"kms:*","Resource":"*"},
		{"Effect":"Deny","Principal":"*","Action":"kms:ListResourceTags","Resource":"*","Condition":{"ForAnyValue:StringLike":{"kms:ResourceAliases":["` +
			strings.Repeat(`*?b*","`, 300) + `*?b*"]}}}]}`)})
	a := w.Must(t, w.Alice, kms.OpGetResources, &kms.GetResourcesRequest{}).(*kms.GetResourcesAnswer)
	if len(a.ResourceTagMappingList) != 1 {
		t.Errorf("%d keys are listed", len(a.ResourceTagMappingList))
	}
}

// TestLoopsEndWithTheirCaller checks that long operations stop when the caller's context ends.
func TestLoopsEndWithTheirCaller(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.NewKey(t, w.Alice, &kms.CreateKeyRequest{Tags: map[string]string{"a": "b"}}).KeyID
	for op, request := range map[*kms.Operation]any{
		kms.OpWhoCan:       &kms.WhoCanRequest{KeyID: key, Action: "kms:Encrypt"},
		kms.OpGetResources: &kms.GetResourcesRequest{},

		kms.OpSimulatePrincipalPolicy: &kms.SimulateRequest{PrincipalARN: servicetest.AliceRoot, Action: "kms:Encrypt",
			Resource: key},
	} {
		ctx, cancel := context.WithCancel(t.Context())
		w.SetFaults(servicetest.Faults{Confirm: func() error { cancel(); return nil }})
		_, err := w.Service.Do(ctx, servicetest.Call(w.Alice, op, request))
		servicetest.Want(t, op.Name, err, kms.CodeUnavailable)
	}
}

// hostileLogin returns a login whose trust policy compares each of the token's many values with as many of its claims.
func hostileLogin(t testing.TB, w *world) func() error {
	t.Helper()
	issuer := oidctest.New(t)
	w.TrustIssuer(t, issuer)
	compared := strings.TrimSuffix(strings.Repeat(`"${ISSUER:z}",`, 100), ",")
	w.NewRole(t, "hostile", servicetest.WebTrust(servicetest.AliceID, issuer.URL(),
		`{"ForAnyValue:StringLike":{"ISSUER:g":[`+compared+`]}}`), "")
	claims := map[string]any{"aud": "lockstep", "sub": "s", "g": strings.Split(strings.Repeat("a", 2000), "")}
	for i := range 240 {
		claims[fmt.Sprintf("c%03d", i)] = ""
	}
	token := issuer.Token(claims)
	return func() error {
		_, err := w.Login(w.Node, "hostile", token)
		return err
	}
}

// TestLoginsAreBounded checks that a token's claims cannot cause more work than a request can, because unauthenticated
// callers can attempt a login.
func TestLoginsAreBounded(t *testing.T) {
	login := hostileLogin(t, newWorld(t, servicetest.Options{}))
	least := time.Hour
	for range 5 {
		start := time.Now()
		servicetest.Want(t, "login", login(), kms.CodeLimitExceeded)
		least = min(least, time.Since(start))
	}
	if least > 200*time.Millisecond { // A login normally takes 5 to 10 ms.
		t.Errorf("a login takes %v", least)
	}
}

func BenchmarkLoginHostile(b *testing.B) {
	login := hostileLogin(b, newWorld(b, servicetest.Options{Sink: discard{}}))
	for b.Loop() {
		if err := login(); kms.CodeOf(err) != kms.CodeLimitExceeded {
			b.Fatal(err)
		}
	}
}

// BenchmarkEncryptPolicies measures an encryption with the longest context, by a user with the most and longest
// policies that the limits allow. It uses both ordinary and deliberately slow values, and compares with a user who has
// one policy.
func BenchmarkEncryptPolicies(b *testing.B) {
	w := newWorld(b, servicetest.Options{Sink: discard{}})
	key := w.CreateKey(w.Alice)
	for _, row := range []struct {
		name     string
		document kms.PolicyDocument
		context  map[string]string
	}{
		{"one", "", map[string]string{"x": "shop", "d": "7"}},
		{"ordinary", servicetest.FullPolicy(servicetest.OrdinaryValue), map[string]string{"x": "shop", "d": "7"}},
		{"hostile", servicetest.FullPolicy(servicetest.HostileValue), servicetest.LongContext},
	} {
		who := w.NewUser(b, row.name, "")
		if row.document != "" {
			w.FillGroups(b, row.name, row.document)
		}
		if row.name != "hostile" {
			w.PutPolicy(b, "user/", row.name, servicetest.Policy(servicetest.Statement("Allow", "kms:Encrypt", "*"),
				servicetest.Statement("Deny", "kms:Decrypt", "*")))
		}
		call := servicetest.Call(who, kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: make([]byte, 4096), EncryptionContext: row.context})
		_, _ = w.Service.Do(b.Context(), call) // The first call compiles the policies.
		b.Run(row.name, func(b *testing.B) {
			for b.Loop() {
				if _, err := w.Service.Do(b.Context(), call); (err != nil) != (row.name == "hostile") {
					b.Fatal(err)
				}
			}
		})
	}
}
