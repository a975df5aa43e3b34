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

// The most policies that a user can have by groups, and the greatest length of one.
const (
	mostGroups    = 10
	mostAttached  = 9 // and one place for what a test adds
	greatestOfOne = 6144
)

// Values that are compared with an encryption context: such as take long, and ordinary ones.
const (
	hostileValue  = "*${kms:EncryptionContext:d}b*"
	ordinaryValue = "shop-%04d"
)

// longContext makes the hostile value match almost, at every place.
var longContext = map[string]string{"x": strings.Repeat("a", 5400), "d": strings.Repeat("a", 2700)}

// fullPolicy returns a policy of the greatest length that allows to encrypt where the context has one of many values.
func fullPolicy(value string) kms.PolicyDocument {
	var values []string
	for size := 200; ; {
		v := value
		if strings.Contains(v, "%") {
			v = fmt.Sprintf(v, len(values))
		}
		if size += len(v) + 3; size > greatestOfOne {
			break
		}
		values = append(values, v)
	}
	return permit("kms:Encrypt", "*", `{"StringLike":{"kms:EncryptionContext:x":["`+strings.Join(values, `","`)+`"]}}`)
}

// burden puts a user into as many groups as one can be in, each with as many policies.
func (w *world) burden(t testing.TB, name string, document kms.PolicyDocument) {
	t.Helper()
	for g := range mostGroups {
		group := fmt.Sprintf("%s-%d", name, g)
		w.gather(t, group, "", name)
		for p := range mostAttached {
			w.must(t, w.alice, kms.OpAttachGroupPolicy, &kms.AttachPolicyRequest{Name: group, PolicyARN: w.publish(t, fmt.Sprintf("%s-%d", group, p), document)})
		}
	}
}

// Who has policies that take long is refused, and told why; who is allowed by another policy first is not.
func TestPoliciesThatTakeTooLong(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key, dora := w.CreateKey(w.alice), w.hire(t, "dora", "")
	w.burden(t, "dora", fullPolicy(hostileValue))
	encrypt := &kms.EncryptRequest{KeyID: key, Plaintext: []byte("p"), EncryptionContext: longContext}
	_, err := w.Do(dora, kms.OpEncrypt, encrypt)
	want(t, "a long context", err, kms.CodeLimitExceeded)
	if !strings.Contains(kms.AsError(err).Message, "policies") {
		t.Errorf("the refusal does not say why: %v", err)
	}
	records := w.Records()
	if last := records[len(records)-1]; last["errorCode"] != string(kms.CodeLimitExceeded) {
		t.Errorf("recorded as %v", last["errorCode"])
	}
	_, err = w.Do(dora, kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: []byte("p"), EncryptionContext: map[string]string{"x": "a", "d": "b"}})
	want(t, "a short context", err, kms.CodeAccessDenied)
	w.put(t, "user/", "dora", permit("kms:Encrypt", "*"))
	_, err = w.Do(dora, kms.OpEncrypt, encrypt)
	want(t, "a policy that allows", err, "")
}

// A listing that decides for many ends its page when that took long, and goes on behind its marker.
func TestWhoCanEndsItsPage(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.alice)
	// The condition's key has 1000 values in the policy and many in the request, none equal.
	values := make([]string, 900)
	for i := range values {
		values[i] = fmt.Sprint(i)
	}
	slow := permit("kms:Encrypt", "*", `{"StringNotEquals":{"kms:KeySpec":["`+strings.Join(values, `","`)+`"]}}`)
	w.gather(t, "slow", "")
	for i := range mostAttached {
		w.must(t, w.alice, kms.OpAttachGroupPolicy, &kms.AttachPolicyRequest{Name: "slow", PolicyARN: w.publish(t, fmt.Sprint("slow-", i), forbidden(slow, i))})
	}
	const users = 300
	for i := range users {
		name := fmt.Sprintf("u%03d", i)
		w.must(t, w.alice, kms.OpCreateUser, &kms.CreateUserRequest{Name: name})
		w.must(t, w.alice, kms.OpAddUserToGroup, &kms.GroupMemberRequest{Name: "slow", UserName: name})
	}
	found, pages := 0, 0
	for marker := ""; pages == 0 || marker != ""; pages++ {
		a := w.must(t, w.alice, kms.OpWhoCan, &kms.WhoCanRequest{KeyID: key, Action: "kms:Encrypt", Limit: 1000, Marker: marker}).(*kms.WhoCanAnswer)
		found, marker = found+len(a.Allowed), a.NextMarker
	}
	if found != users+1 || pages < 2 {
		t.Errorf("%d of %d may, on %d pages", found, users+1, pages)
	}
}

// forbidden returns a policy like another one that never allows, but for the last.
func forbidden(document kms.PolicyDocument, i int) kms.PolicyDocument {
	if i == mostAttached-1 {
		return document
	}
	return kms.PolicyDocument(strings.Replace(string(document), "StringNotEquals", "StringEquals", 1))
}

// A key whose policy takes too much work does not keep the others from being listed.
func TestSlowPolicyHidesItsKeyOnly(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	tags := map[string]string{"a": "b"}
	w.make(t, w.alice, &kms.CreateKeyRequest{Tags: tags})
	slow := w.make(t, w.alice, &kms.CreateKeyRequest{Tags: tags}).KeyID
	for i := range 10 {
		w.must(t, w.alice, kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: fmt.Sprintf("alias/%d%s", i, strings.Repeat("a", 240)), TargetKeyID: slow})
	}
	w.must(t, w.alice, kms.OpPutKeyPolicy, &kms.PutKeyPolicyRequest{KeyID: slow, Policy: kms.PolicyDocument(`{"Version":"2012-10-17","Statement":[
		{"Effect":"Allow","Principal":{"AWS":"` + iamARN(aliceID, "root") + `"},"Action":"kms:*","Resource":"*"},
		{"Effect":"Deny","Principal":"*","Action":"kms:ListResourceTags","Resource":"*","Condition":{"ForAnyValue:StringLike":{"kms:ResourceAliases":["` +
		strings.Repeat(`*?b*","`, 300) + `*?b*"]}}}]}`)})
	a := w.must(t, w.alice, kms.OpGetResources, &kms.GetResourcesRequest{}).(*kms.GetResourcesAnswer)
	if len(a.ResourceTagMappingList) != 1 {
		t.Errorf("%d keys are listed", len(a.ResourceTagMappingList))
	}
}

// Nobody works for a caller who has left.
func TestLoopsEndWithTheirCaller(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.make(t, w.alice, &kms.CreateKeyRequest{Tags: map[string]string{"a": "b"}}).KeyID
	for op, request := range map[*kms.Operation]any{
		kms.OpWhoCan:       &kms.WhoCanRequest{KeyID: key, Action: "kms:Encrypt"},
		kms.OpGetResources: &kms.GetResourcesRequest{},

		kms.OpSimulatePrincipalPolicy: &kms.SimulateRequest{PrincipalARN: aliceRoot, Action: "kms:Encrypt", Resource: key},
	} {
		ctx, cancel := context.WithCancel(t.Context())
		w.Break(servicetest.Faults{Confirm: func() error { cancel(); return nil }})
		_, err := w.Service.Do(ctx, servicetest.Call(w.alice, op, request))
		want(t, op.Name, err, kms.CodeUnavailable)
	}
}

// hostileLogin returns a login whose trust policy compares each of the token's many values with as many of its claims.
func hostileLogin(t testing.TB, w *world) func() error {
	t.Helper()
	issuer := oidctest.New(t)
	w.trustIssuer(t, issuer)
	compared := strings.TrimSuffix(strings.Repeat(`"${ISSUER:z}",`, 100), ",")
	w.roleFor(t, "hostile", webTrust(aliceID, issuer.URL(), `{"ForAnyValue:StringLike":{"ISSUER:g":[`+compared+`]}}`), "")
	claims := map[string]any{"aud": "lockstep", "sub": "s", "g": strings.Split(strings.Repeat("a", 2000), "")}
	for i := range 240 {
		claims[fmt.Sprintf("c%03d", i)] = ""
	}
	token := issuer.Token(claims)
	return func() error {
		_, err := w.login(w.Node, "hostile", token)
		return err
	}
}

// Strangers may log in: what a token says costs no more than what a request says.
func TestLoginsAreBounded(t *testing.T) {
	login := hostileLogin(t, newWorld(t, servicetest.Options{}))
	least := time.Hour
	for range 5 {
		start := time.Now()
		want(t, "login", login(), kms.CodeLimitExceeded)
		least = min(least, time.Since(start))
	}
	if least > 200*time.Millisecond { // it takes 5 or 10
		t.Errorf("a login takes %v", least)
	}
}

func BenchmarkLoginHostile(b *testing.B) {
	c := servicetest.New(b)
	n := c.Node(servicetest.Options{Sink: discard{}})
	login := hostileLogin(b, &world{c, n, n.CreateAccount(aliceID), n.CreateAccount(bobID)})
	for b.Loop() {
		if err := login(); kms.CodeOf(err) != kms.CodeLimitExceeded {
			b.Fatal(err)
		}
	}
}

// BenchmarkEncryptPolicies is an encryption with the longest context by a user with the most and longest policies that the limits
// allow, of ordinary values and of such as are made to take long, beside one of a user with one policy.
func BenchmarkEncryptPolicies(b *testing.B) {
	c := servicetest.New(b)
	n := c.Node(servicetest.Options{Sink: discard{}})
	w := &world{c, n, n.CreateAccount(aliceID), n.CreateAccount(bobID)}
	key := w.CreateKey(w.alice)
	for _, row := range []struct {
		name     string
		document kms.PolicyDocument
		context  map[string]string
	}{
		{"one", "", map[string]string{"x": "shop", "d": "7"}},
		{"ordinary", fullPolicy(ordinaryValue), map[string]string{"x": "shop", "d": "7"}},
		{"hostile", fullPolicy(hostileValue), longContext},
	} {
		who := w.hire(b, row.name, "")
		if row.document != "" {
			w.burden(b, row.name, row.document)
		}
		if row.name != "hostile" {
			w.put(b, "user/", row.name, rules(rule("Allow", "kms:Encrypt", "*"), rule("Deny", "kms:Decrypt", "*")))
		}
		call := servicetest.Call(who, kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: make([]byte, 4096), EncryptionContext: row.context})
		_, _ = w.Service.Do(b.Context(), call) // which compiles the policies
		b.Run(row.name, func(b *testing.B) {
			for b.Loop() {
				if _, err := w.Service.Do(b.Context(), call); (err != nil) != (row.name == "hostile") {
					b.Fatal(err)
				}
			}
		})
	}
}
