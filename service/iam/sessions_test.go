package iam_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func bySession(t testing.TB, at time.Time, s *kms.SessionAnswer) func(*gate.Call) {
	return servicetest.SignedBy(t, at, s.AccessKeyID, string(s.SecretAccessKey), string(s.SessionToken))
}

// TestWhoMayAssume checks that a caller may assume a role if the trust policy names the caller, or names the caller's
// account and the caller's own policies allow it.
func TestWhoMayAssume(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	may := servicetest.Permit("sts:AssumeRole sts:TagSession", "*")
	able, unable := w.NewUser(t, "able", may), w.NewUser(t, "unable", "")
	denied := w.NewUser(t, "denied", forbid("sts:*", "*"))
	w.Must(t, w.Bob, kms.OpCreateUser, &kms.CreateUserRequest{Name: "b"})
	foreign := func() servicetest.Credentials {
		a := w.Must(t, w.Bob, kms.OpCreateAccessKey, &kms.IdentityRequest{Name: "b"}).(*kms.AccessKeyAnswer)
		return servicetest.Credentials{AccessKeyID: a.AccessKey.AccessKeyID, Secret: string(a.SecretAccessKey)}
	}
	foreignUnable := foreign()
	trust := func(action, principal string, condition ...string) kms.PolicyDocument {
		text := `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":` + action + `,"Principal":{"AWS":"` + principal + `"}`
		if len(condition) > 0 {
			text += `,"Condition":` + condition[0]
		}
		return kms.PolicyDocument(text + "}]}")
	}
	const both, only = `["sts:AssumeRole","sts:TagSession"]`, `"sts:AssumeRole"`
	w.NewRole(t, "account", trust(both, servicetest.IAMARN(servicetest.AliceID, "root")), "")
	w.NewRole(t, "named", trust(both, servicetest.IAMARN(servicetest.AliceID, "user/unable")), "")
	w.NewRole(t, "untagged", trust(only, servicetest.IAMARN(servicetest.AliceID, "root")), "")
	w.NewRole(t, "external", trust(only, servicetest.IAMARN(servicetest.BobID, "root"),
		`{"StringEquals":{"sts:ExternalId":"secret-1"}}`), "")
	w.NewRole(t, "bobs", trust(both, servicetest.IAMARN(servicetest.BobID, "root")), "")
	w.NewRole(t, "bob", trust(both, servicetest.IAMARN(servicetest.BobID, "user/b")), "")
	w.NewRole(t, "session", trust(only, servicetest.IAMARN(servicetest.AliceID, "root"),
		`{"StringLike":{"sts:RoleSessionName":"ci-*"}}`), "")
	w.NewRole(t, "refuses", servicetest.Policy(`{"Effect":"Allow","Action":"sts:*","Principal":{"AWS":"*"},`+
		`"Condition":{"Null":{"aws:PrincipalArn":"false"}}}`,
		`{"Effect":"Deny","Action":"sts:*","Principal":{"AWS":"`+servicetest.IAMARN(servicetest.AliceID,
			"user/able")+`"}}`), "")
	check := func(what string, who servicetest.Credentials, role string, q kms.AssumeRoleRequest, code kms.Code) {
		t.Helper()
		q.RoleARN = servicetest.IAMARN(servicetest.AliceID, "role/"+role)
		if q.RoleSessionName == "" {
			q.RoleSessionName = "session"
		}
		_, err := w.Do(who, kms.OpAssumeRole, &q)
		servicetest.Want(t, what+", "+role, err, code)
	}
	const no = kms.CodeAccessDenied
	plain, tagged := kms.AssumeRoleRequest{}, kms.AssumeRoleRequest{Tags: map[string]string{"k": "v"}}
	check("allowed", able, "account", plain, "")
	check("not allowed", unable, "account", plain, no)
	check("denied", denied, "account", plain, no)
	check("named", unable, "named", plain, "")
	check("not named", able, "named", plain, no)
	check("named with tags", unable, "named", tagged, "")
	check("with tags", able, "account", tagged, "")
	check("with tags that the role does not take", able, "untagged", tagged, no)
	check("without them", able, "untagged", plain, "")
	check("session name", able, "session", plain, no)
	check("session name", able, "session", kms.AssumeRoleRequest{RoleSessionName: "ci-7"}, "")
	check("explicit deny", able, "refuses", plain, no)
	check("everybody else", unable, "refuses", plain, "")
	check("foreign", foreignUnable, "bobs", plain, no)
	check("foreign", foreignUnable, "bob", plain, no)
	w.Must(t, w.Bob, kms.OpPutUserPolicy, &kms.PutInlinePolicyRequest{Name: "b", PolicyName: "p", PolicyDocument: may})
	check("foreign and allowed", foreignUnable, "bobs", plain, "")
	check("foreign and named", foreignUnable, "bob", tagged, "")
	check("foreign and not trusted", foreignUnable, "account", plain, no)
	check("root of the other", w.Bob, "bobs", plain, "")
	check("no external id", w.Bob, "external", plain, no)
	check("another external id", w.Bob, "external", kms.AssumeRoleRequest{ExternalID: "secret-2"}, no)
	check("the external id", w.Bob, "external", kms.AssumeRoleRequest{ExternalID: "secret-1"}, "")
	// If the trust policy allows TagSession to the account, the caller also needs its own permission.
	w.PutPolicy(t, "user/", "able", servicetest.Permit("sts:AssumeRole", "*"))
	check("may not tag", able, "account", tagged, no)
	check("nor need it", able, "account", plain, "")

	// A missing role gives the same message as a denial.
	words := map[string]bool{}
	for _, role := range []string{"named", "nobodys", "path/account"} {
		_, err := w.Do(able, kms.OpAssumeRole, &kms.AssumeRoleRequest{RoleARN: servicetest.IAMARN(servicetest.AliceID,
			"role/"+role), RoleSessionName: "session"})
		servicetest.Want(t, role, err, no)
		words[strings.ReplaceAll(err.Error(), "role/"+role, "")] = true
	}
	if len(words) != 1 {
		t.Errorf("refusals differ: %v", words)
	}
	w.Must(t, w.Root, kms.OpDisableAccount, &kms.AccountRequest{AccountID: servicetest.AliceID})
	check("a disabled account's", w.Bob, "bobs", plain, no)
}

// TestSessionRules checks the validation of requests for a session.
func TestSessionRules(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	arn := w.NewRole(t, "r", servicetest.TrustPolicy(servicetest.IAMARN(servicetest.AliceID, "root")), "")
	short := w.NewRole(t, "short", servicetest.TrustPolicy(servicetest.IAMARN(servicetest.AliceID, "root")), "")
	w.Must(t, w.Alice, kms.OpUpdateRole, &kms.UpdateRoleRequest{Name: "short", MaxSessionDuration: new(3600)})
	published := w.NewPolicy(t, "p", servicetest.AllowAll)
	w.Must(t, w.Bob, kms.OpCreatePolicy, &kms.CreatePolicyRequest{Name: "p", PolicyDocument: servicetest.AllowAll})
	repeat := func(one string, n int) (all []string) {
		for range n {
			all = append(all, one)
		}
		return all
	}
	many := map[string]string{}
	for i := range 51 {
		many[fmt.Sprint(i)] = "v"
	}
	const bad, limit = kms.CodeValidation, kms.CodeLimitExceeded
	for what, row := range map[string]struct {
		q    kms.AssumeRoleRequest
		code kms.Code
	}{
		"899 s":                    {kms.AssumeRoleRequest{DurationSeconds: new(899)}, bad},
		"900 s":                    {kms.AssumeRoleRequest{DurationSeconds: new(900)}, ""},
		"12 h":                     {kms.AssumeRoleRequest{DurationSeconds: new(43200)}, ""},
		"more than 12 h":           {kms.AssumeRoleRequest{DurationSeconds: new(43201)}, bad},
		"more than the role's":     {kms.AssumeRoleRequest{RoleARN: short, DurationSeconds: new(3601)}, bad},
		"the role's":               {kms.AssumeRoleRequest{RoleARN: short, DurationSeconds: new(3600)}, ""},
		"name of 1":                {kms.AssumeRoleRequest{RoleSessionName: "a"}, bad},
		"name of 2":                {kms.AssumeRoleRequest{RoleSessionName: "a@"}, ""},
		"name of 64":               {kms.AssumeRoleRequest{RoleSessionName: strings.Repeat("a", 64)}, ""},
		"name of 65":               {kms.AssumeRoleRequest{RoleSessionName: strings.Repeat("a", 65)}, bad},
		"name with a slash":        {kms.AssumeRoleRequest{RoleSessionName: "a/b"}, bad},
		"name with a colon":        {kms.AssumeRoleRequest{RoleSessionName: "a:b"}, bad},
		"name with a blank":        {kms.AssumeRoleRequest{RoleSessionName: "a b"}, bad},
		"external id of 1":         {kms.AssumeRoleRequest{ExternalID: "x"}, bad},
		"external id of 1225":      {kms.AssumeRoleRequest{ExternalID: strings.Repeat("x", 1225)}, bad},
		"external id with a blank": {kms.AssumeRoleRequest{ExternalID: "x y"}, bad},
		"a large policy":           {kms.AssumeRoleRequest{Policy: padded(`"Resource":"*"`, 2049, 0)}, limit},
		"the largest":              {kms.AssumeRoleRequest{Policy: padded(`"Resource":"*"`, 2048, 0)}, ""},
		"with blanks, which count": {kms.AssumeRoleRequest{Policy: padded(`"Resource":"*"`, 2048, 1)}, limit},
		"no policy":                {kms.AssumeRoleRequest{Policy: "{}"}, kms.CodeMalformedPolicy},
		"a trust policy": {kms.AssumeRoleRequest{Policy: servicetest.TrustPolicy(
			servicetest.IAMARN(servicetest.AliceID, "root"))}, kms.CodeMalformedPolicy},
		"10 policies":                {kms.AssumeRoleRequest{PolicyARNs: repeat(published, 10)}, ""},
		"11 policies":                {kms.AssumeRoleRequest{PolicyARNs: repeat(published, 11)}, bad},
		"a policy that is not there": {kms.AssumeRoleRequest{PolicyARNs: []string{published + "x"}}, kms.CodeMalformedPolicy},
		"a policy of another account": {kms.AssumeRoleRequest{PolicyARNs: []string{servicetest.IAMARN(
			servicetest.BobID, "policy/p")}}, kms.CodeMalformedPolicy},
		"51 tags":                  {kms.AssumeRoleRequest{Tags: many}, kms.CodeInvalidTag},
		"tags that differ in case": {kms.AssumeRoleRequest{Tags: map[string]string{"k": "1", "K": "2"}}, kms.CodeInvalidTag},
		"reserved tags":            {kms.AssumeRoleRequest{Tags: map[string]string{"aws:k": "1"}}, kms.CodeInvalidTag},
		"a user": {kms.AssumeRoleRequest{RoleARN: servicetest.IAMARN(servicetest.AliceID,
			"user/r")}, kms.CodeInvalidARN},
		"a name":            {kms.AssumeRoleRequest{RoleARN: "r"}, kms.CodeInvalidARN},
		"another partition": {kms.AssumeRoleRequest{RoleARN: strings.Replace(arn, "aws", "aws-cn", 1)}, kms.CodeInvalidARN},
		"an account that is none": {kms.AssumeRoleRequest{RoleARN: strings.Replace(arn, servicetest.AliceID, "1",
			1)}, kms.CodeInvalidARN},
		"a region": {kms.AssumeRoleRequest{RoleARN: strings.Replace(arn, "::", ":us-east-1:", 1)}, kms.CodeInvalidARN},
		"the ARN of a session": {kms.AssumeRoleRequest{RoleARN: "arn:aws:sts::" + servicetest.AliceID +
			":assumed-role/r/session"}, kms.CodeInvalidARN},
		"the name in another spelling": {kms.AssumeRoleRequest{RoleARN: servicetest.IAMARN(servicetest.AliceID,
			"role/R")}, kms.CodeAccessDenied},
	} {
		q := row.q
		if q.RoleARN == "" {
			q.RoleARN = arn
		}
		if q.RoleSessionName == "" {
			q.RoleSessionName = "session"
		}
		_, err := w.Do(w.Alice, kms.OpAssumeRole, &q)
		servicetest.Want(t, what, err, row.code)
	}
	// A session obtained by role chaining lasts at most an hour, whatever the role's maximum is.
	next := w.NewRole(t, "next", servicetest.TrustPolicy(arn), "")
	s := w.Assume(t, w.Alice, &kms.AssumeRoleRequest{RoleARN: arn})
	for seconds, code := range map[int]kms.Code{0: "", 3600: "", 3601: bad} {
		q := &kms.AssumeRoleRequest{RoleARN: next, RoleSessionName: "chained"}
		if seconds > 0 {
			q.DurationSeconds = &seconds
		}
		a, err := servicetest.DoWithProof(w.Node, servicetest.Bearer(s.SessionToken), kms.OpAssumeRole, q)
		servicetest.Want(t, fmt.Sprintf("chained, %d s", seconds), err, code)
		if code == "" && a.(*kms.SessionAnswer).AssumedRoleARN !=
			"arn:aws:sts::"+servicetest.AliceID+":assumed-role/next/chained" {
			t.Errorf("chained %+v", a)
		}
	}
	_, err := w.Do(w.Alice, kms.OpAssumeRole, &kms.AssumeRoleRequest{RoleARN: next, RoleSessionName: "direct"})
	servicetest.Want(t, "the chained role, directly", err, kms.CodeAccessDenied)
	if got := s.Expiration.UnixMilli(); got < servicetest.Epoch+3600_000 || got > servicetest.Epoch+3601_000 {
		t.Errorf("expires %s", s.Expiration)
	}
}

// TestSessionRights checks that a session has only the permissions that both its role and its session policies allow. A
// session has the role's tags and its own tags, which take precedence.
func TestSessionRights(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	encrypt, describe := servicetest.Permit("kms:Encrypt", "*"), servicetest.Permit("kms:DescribeKey", "*")
	arn := w.NewRole(t, "r", servicetest.TrustPolicy(servicetest.IAMARN(servicetest.AliceID, "root")),
		servicetest.Permit("kms:Encrypt kms:DescribeKey", "*"))
	byEncrypt, byDescribe := w.NewPolicy(t, "e", encrypt), w.NewPolicy(t, "d", describe)
	tagged := w.NewRole(t, "tagged", servicetest.TrustPolicy(servicetest.IAMARN(servicetest.AliceID, "root")),
		servicetest.Policy(
			servicetest.Statement("Allow", "kms:Encrypt", "*", `{"StringEquals":{"aws:PrincipalTag/Team":"blue"}}`),
			servicetest.Statement("Allow", "kms:DescribeKey", "*",
				`{"StringEquals":{"aws:PrincipalTag/team":"blue"}}`)))
	w.Must(t, w.Alice, kms.OpTagRole, &kms.TagIdentityRequest{Name: "tagged", Tags: map[string]string{"Team": "red"}})
	for what, row := range map[string]struct {
		q                  kms.AssumeRoleRequest
		encrypts, describe bool
	}{
		"alone":         {kms.AssumeRoleRequest{RoleARN: arn}, true, true},
		"with a policy": {kms.AssumeRoleRequest{RoleARN: arn, Policy: encrypt}, true, false},
		"with a larger policy": {kms.AssumeRoleRequest{RoleARN: arn, Policy: servicetest.AllowAll}, true,
			true},
		"with a policy of others": {kms.AssumeRoleRequest{RoleARN: arn,
			Policy: servicetest.Permit("kms:Decrypt", "*")}, false, false},
		"with a managed policy":         {kms.AssumeRoleRequest{RoleARN: arn, PolicyARNs: []string{byDescribe}}, false, true},
		"with two":                      {kms.AssumeRoleRequest{RoleARN: arn, PolicyARNs: []string{byDescribe, byEncrypt}}, true, true},
		"with one and a policy":         {kms.AssumeRoleRequest{RoleARN: arn, PolicyARNs: []string{byDescribe}, Policy: encrypt}, true, true},
		"with a deny":                   {kms.AssumeRoleRequest{RoleARN: arn, PolicyARNs: []string{byDescribe, byEncrypt}, Policy: forbid("kms:Encrypt", "*")}, false, true},
		"red":                           {kms.AssumeRoleRequest{RoleARN: tagged}, false, false},
		"blue":                          {kms.AssumeRoleRequest{RoleARN: tagged, Tags: map[string]string{"Team": "blue"}}, true, true},
		"blue in another spelling":      {kms.AssumeRoleRequest{RoleARN: tagged, Tags: map[string]string{"tEAM": "blue"}}, true, true},
		"not blue in another spelling":  {kms.AssumeRoleRequest{RoleARN: tagged, Tags: map[string]string{"tEAM": "green"}}, false, false},
		"red with a tag beside its own": {kms.AssumeRoleRequest{RoleARN: tagged, Tags: map[string]string{"other": "blue"}}, false, false},
	} {
		q := row.q
		s := w.Assume(t, w.Alice, &q)
		for op, may := range map[*kms.Operation]bool{kms.OpEncrypt: row.encrypts, kms.OpDescribeKey: row.describe} {
			request := map[*kms.Operation]any{kms.OpEncrypt: &kms.EncryptRequest{KeyID: key, Plaintext: []byte("p")}, kms.OpDescribeKey: &kms.DescribeKeyRequest{KeyID: key}}[op]
			_, err := servicetest.DoWithProof(w.Node, servicetest.Bearer(s.SessionToken), op, request)
			servicetest.Want(t, what+": "+op.Name, err, map[bool]kms.Code{false: kms.CodeAccessDenied}[may])
		}
	}
	// A change to a session policy applies at once. A deleted session policy denies everything.
	s := w.Assume(t, w.Alice, &kms.AssumeRoleRequest{RoleARN: arn, PolicyARNs: []string{byDescribe, byEncrypt}})
	use := func() error {
		_, err := servicetest.DoWithProof(w.Node, servicetest.Bearer(s.SessionToken), kms.OpEncrypt,
			&kms.EncryptRequest{KeyID: key, Plaintext: []byte("p")})
		return err
	}
	servicetest.Want(t, "both", use(), "")
	w.Must(t, w.Alice, kms.OpCreatePolicyVersion, &kms.CreatePolicyVersionRequest{PolicyARN: byEncrypt,
		PolicyDocument: describe, SetAsDefault: true})
	servicetest.Want(t, "changed", use(), kms.CodeAccessDenied)
	w.Must(t, w.Alice, kms.OpSetDefaultPolicyVersion, &kms.PolicyVersionRequest{PolicyARN: byEncrypt, VersionID: "v1"})
	servicetest.Want(t, "changed back", use(), "")
	w.Must(t, w.Alice, kms.OpDeletePolicy, &kms.PolicyRequest{PolicyARN: byDescribe})
	servicetest.Want(t, "one is gone", use(), kms.CodeAccessDenied)
	// The role's permissions boundary and its other policies apply at once.
	s = w.Assume(t, w.Alice, &kms.AssumeRoleRequest{RoleARN: arn})
	servicetest.Want(t, "before", use(), "")
	bound := w.NewPolicy(t, "bound", describe)
	w.Must(t, w.Alice, kms.OpPutRolePermissionsBoundary, &kms.PutBoundaryRequest{Name: "r", PermissionsBoundary: bound})
	servicetest.Want(t, "bounded", use(), kms.CodeAccessDenied)
	w.Must(t, w.Alice, kms.OpDeleteRolePermissionsBoundary, &kms.IdentityRequest{Name: "r"})
	servicetest.Want(t, "no more", use(), "")
	w.PutPolicy(t, "role/", "r", describe)
	servicetest.Want(t, "without the right", use(), kms.CodeAccessDenied)
	w.Must(t, w.Alice, kms.OpAttachRolePolicy, &kms.AttachPolicyRequest{Name: "r", PolicyARN: byEncrypt})
	servicetest.Want(t, "attached", use(), "")
}

// TestSessionProof checks that a session authenticates only with its token, either alone or with a signature.
func TestSessionProof(t *testing.T) {
	c := servicetest.NewClock()
	o := servicetest.Options{Now: c.Now}
	w := newWorld(t, o)
	arn := w.NewRole(t, "r", servicetest.TrustPolicy(servicetest.IAMARN(servicetest.AliceID, "root")),
		servicetest.AllowAll)
	s, other := w.Assume(t, w.Alice, &kms.AssumeRoleRequest{RoleARN: arn}),
		w.Assume(t, w.Alice, &kms.AssumeRoleRequest{RoleARN: arn, RoleSessionName: "other"})
	id, secret, token := s.AccessKeyID, string(s.SecretAccessKey), string(s.SessionToken)
	ask := func(n *servicetest.Node, proof func(*gate.Call)) error {
		_, err := servicetest.DoWithProof(n, proof, kms.OpGetCallerIdentity, &kms.Empty{})
		return err
	}
	basic := func(id, secret string) func(*gate.Call) {
		return func(c *gate.Call) {
			c.Auth.Header = servicetest.Credentials{AccessKeyID: id, Secret: secret}.Header()
		}
	}
	second := w.Cluster.Node(o) // This node has never seen the session.
	servicetest.Want(t, "catch up", second.CatchUp(t.Context()), "")
	for _, n := range []*servicetest.Node{w.Node, second} {
		servicetest.Want(t, "bearer", ask(n, servicetest.Bearer(token)), "")
		servicetest.Want(t, "signature", ask(n, bySession(t, c.Now(), s)), "")
		for what, proof := range map[string]func(*gate.Call){
			"basic":                       basic(id, secret),
			"basic with the token":        basic(id, token),
			"basic with token and header": func(c *gate.Call) { basic(id, secret)(c); c.Auth.Header.Set("X-Amz-Security-Token", token) },
			"signature without the token": servicetest.SignedBy(t, c.Now(), id, secret, ""),
			"with another's token":        servicetest.SignedBy(t, c.Now(), id, secret, string(other.SessionToken)),
			"another's secret":            servicetest.SignedBy(t, c.Now(), id, string(other.SecretAccessKey), token),
			"a user's key with the token": servicetest.SignedBy(t, c.Now(), w.Alice.AccessKeyID, w.Alice.Secret, token),
			"the token by a user's name":  servicetest.SignedBy(t, c.Now(), w.Alice.AccessKeyID, secret, token),
			"bearer of nothing":           servicetest.Bearer(""),
			"bearer of the secret":        servicetest.Bearer(secret),
			"bearer of a user's secret":   servicetest.Bearer(w.Alice.Secret),
			"padded":                      servicetest.Bearer(token + "="),
			"twice":                       servicetest.Bearer(token + token),
			"too long":                    servicetest.Bearer(strings.Repeat("A", auth.MaxSessionToken+1)),
			"the header alone":            func(c *gate.Call) { c.Auth.Header.Set("X-Amz-Security-Token", token) },
		} {
			servicetest.Want(t, what, ask(n, proof), kms.CodeUnauthenticated)
		}
		stale := bySession(t, c.Now().Add(-16*time.Minute), s)
		servicetest.Want(t, "signed long ago", ask(n, stale), kms.CodeUnauthenticated)
	}
	for i := range len(token) {
		for _, flip := range []byte{1, 2} {
			broken := []byte(token)
			broken[i] ^= flip
			if err := ask(w.Node, servicetest.Bearer(string(broken))); kms.CodeOf(err) != kms.CodeUnauthenticated {
				t.Fatalf("with character %d changed: %v", i, err)
			}
		}
	}
	for n := range len(token) {
		if err := ask(w.Node, servicetest.Bearer(token[:n])); kms.CodeOf(err) != kms.CodeUnauthenticated {
			t.Fatalf("the first %d characters: %v", n, err)
		}
	}
	elsewhere := newWorld(t, o)
	elsewhere.NewRole(t, "r", servicetest.TrustPolicy(servicetest.IAMARN(servicetest.AliceID, "root")),
		servicetest.AllowAll)
	servicetest.Want(t, "another cluster's", servicetest.WhoAmI(elsewhere.Node, s), kms.CodeUnauthenticated)

	c.Millis.Store(s.Expiration.UnixMilli() - 1)
	servicetest.Want(t, "the last millisecond", ask(w.Node, servicetest.Bearer(token)), "")
	c.Advance(time.Millisecond)
	for _, n := range []*servicetest.Node{w.Node, second} {
		servicetest.Want(t, "expired", ask(n, servicetest.Bearer(token)), kms.CodeUnauthenticated)
		servicetest.Want(t, "expired and signed", ask(n, bySession(t, c.Now(), s)), kms.CodeUnauthenticated)
	}
	c.Advance(-time.Hour)
	w.Catalog.Seal()
	w.Unseal()
	servicetest.Want(t, "after an unseal", ask(w.Node, servicetest.Bearer(token)), "")
}

// TestSessionsEnd checks which changes end the sessions of a role, on every node.
func TestSessionsEnd(t *testing.T) {
	rows := []struct {
		what string
		do   func(t *testing.T, w *world, s *kms.SessionAnswer)
		code kms.Code
		next kms.Code // expected result of requesting a new session afterwards
	}{
		{"the role is deleted", func(t *testing.T, w *world, _ *kms.SessionAnswer) {
			w.Must(t, w.Alice, kms.OpDeleteRole, &kms.IdentityRequest{Name: "r"})
		}, kms.CodeUnauthenticated, kms.CodeAccessDenied},
		{"and made again", func(t *testing.T, w *world, _ *kms.SessionAnswer) {
			w.Must(t, w.Alice, kms.OpDeleteRole, &kms.IdentityRequest{Name: "r"})
			w.NewRole(t, "r", servicetest.TrustPolicy(servicetest.IAMARN(servicetest.AliceID, "root")), "")
		}, kms.CodeUnauthenticated, ""},
		{"the trust policy is another", func(t *testing.T, w *world, _ *kms.SessionAnswer) {
			w.Must(t, w.Alice, kms.OpUpdateAssumeRolePolicy, &kms.UpdateAssumeRolePolicyRequest{Name: "r",
				PolicyDocument: servicetest.TrustPolicy(servicetest.IAMARN(servicetest.BobID, "root"))})
		}, "", kms.CodeAccessDenied},
		{"all are revoked", func(t *testing.T, w *world, _ *kms.SessionAnswer) {
			w.Must(t, w.Alice, kms.OpRevokeSessions, &kms.RevokeSessionsRequest{Name: "r"})
		}, kms.CodeUnauthenticated, ""},
		{"those before a time are", func(t *testing.T, w *world, _ *kms.SessionAnswer) {
			w.Must(t, w.Alice, kms.OpRevokeSessions,
				&kms.RevokeSessionsRequest{Name: "r", Before: new(kms.Time(w.Now()))})
		}, kms.CodeUnauthenticated, ""},
		{"those before it are", func(t *testing.T, w *world, s *kms.SessionAnswer) {
			w.Must(t, w.Alice, kms.OpRevokeSessions,
				&kms.RevokeSessionsRequest{Name: "r", Before: new(s.Expiration.Add(-time.Hour))})
		}, "", ""},
		{"an earlier time takes nothing back", func(t *testing.T, w *world, s *kms.SessionAnswer) {
			w.Must(t, w.Alice, kms.OpRevokeSessions,
				&kms.RevokeSessionsRequest{Name: "r", Before: new(kms.Time(w.Now()))})
			w.Must(t, w.Alice, kms.OpRevokeSessions,
				&kms.RevokeSessionsRequest{Name: "r", Before: new(s.Expiration.Add(-2 * time.Hour))})
		}, kms.CodeUnauthenticated, ""},
		{"a time to come is refused", func(t *testing.T, w *world, s *kms.SessionAnswer) {
			_, err := w.Do(w.Alice, kms.OpRevokeSessions,
				&kms.RevokeSessionsRequest{Name: "r", Before: new(s.Expiration)})
			servicetest.Want(t, "in an hour", err, kms.CodeValidation)
		}, "", ""},
		{"the account is disabled", func(t *testing.T, w *world, _ *kms.SessionAnswer) {
			w.Must(t, w.Root, kms.OpDisableAccount, &kms.AccountRequest{AccountID: servicetest.AliceID})
		}, kms.CodeUnauthenticated, kms.CodeUnauthenticated},
		{"who assumed it is gone", func(t *testing.T, w *world, _ *kms.SessionAnswer) {
			w.Must(t, w.Alice, kms.OpDeleteAccessKey,
				&kms.DeleteAccessKeyRequest{Name: "u", AccessKeyID: w.accessKeyOf(t, "u")})
			w.Must(t, w.Alice, kms.OpDeleteUserPolicy, &kms.DeleteInlinePolicyRequest{Name: "u", PolicyName: "p"})
			w.Must(t, w.Alice, kms.OpDeleteUser, &kms.IdentityRequest{Name: "u"})
		}, kms.CodeUnauthenticated, kms.CodeUnauthenticated},
	}
	for _, row := range rows {
		t.Run(row.what, func(t *testing.T) {
			c := servicetest.NewClock()
			o := servicetest.Options{Now: c.Now}
			w := newWorld(t, o)
			second := w.Cluster.Node(o)
			who := w.NewUser(t, "u", servicetest.Permit("sts:AssumeRole", "*"))
			w.NewRole(t, "r", servicetest.TrustPolicy(servicetest.IAMARN(servicetest.AliceID, "root")), "")
			q := &kms.AssumeRoleRequest{RoleARN: servicetest.IAMARN(servicetest.AliceID, "role/r"),
				RoleSessionName: "session"}
			s := w.Assume(t, who, q)
			w.Advance(time.Second)
			for _, n := range []*servicetest.Node{w.Node, second} { // Let both nodes see the session first.
				servicetest.Want(t, "before", servicetest.WhoAmI(n, s), "")
			}
			row.do(t, w, s)
			for _, n := range []*servicetest.Node{w.Node, second} {
				servicetest.Want(t, row.what+", on "+n.Name, servicetest.WhoAmI(n, s), row.code)
				_, err := servicetest.DoWithProof(n, bySession(t, c.Now(), s), kms.OpGetCallerIdentity, &kms.Empty{})
				servicetest.Want(t, row.what+", signed, on "+n.Name, err, row.code)
				a, err := n.Do(who, kms.OpAssumeRole, q)
				servicetest.Want(t, "the next session", err, row.next)
				if err == nil {
					servicetest.Want(t, "with the next session", servicetest.WhoAmI(w.Node, a.(*kms.SessionAnswer)), "")
				}
			}
		})
	}
}

func (w *world) accessKeyOf(t testing.TB, name string) string {
	t.Helper()
	return w.Must(t, w.Alice, kms.OpListAccessKeys,
		&kms.IdentityRequest{Name: name}).(*kms.ListAccessKeysAnswer).AccessKeys[0].AccessKeyID
}

// TestSessionsLeaveNothing checks that a login writes no state, and that a session's calls are audited under the
// session, without its token and secret.
func TestSessionsLeaveNothing(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	who := w.NewUser(t, "u", servicetest.Permit("sts:*", "*"))
	arn := w.NewRole(t, "r", servicetest.TrustPolicy(servicetest.IAMARN(servicetest.AliceID, "root")),
		servicetest.AllowAll)
	proposals, records := w.Counts().Proposals, w.RecordCount()
	s := w.Assume(t, who, &kms.AssumeRoleRequest{RoleARN: arn, Tags: map[string]string{"k": "v"}})
	a, err := servicetest.DoWithProof(w.Node, servicetest.Bearer(s.SessionToken), kms.OpGetCallerIdentity, &kms.Empty{})
	servicetest.Want(t, "who am I", err, "")
	session := "arn:aws:sts::" + servicetest.AliceID + ":assumed-role/r/session"
	if me := a.(*kms.CallerIdentityAnswer); me.ARN != session || me.Account != servicetest.AliceID ||
		me.UserID != s.AssumedRoleID || !strings.HasPrefix(me.UserID, "AROA") || s.AssumedRoleARN != session {
		t.Errorf("I am %+v", me)
	}
	_, err = servicetest.DoWithProof(w.Node, servicetest.Bearer(s.SessionToken), kms.OpEncrypt,
		&kms.EncryptRequest{KeyID: key, Plaintext: []byte("p")})
	servicetest.Want(t, "encrypt", err, "")
	if n := w.Counts().Proposals - proposals; n != 0 {
		t.Errorf("%d proposals", n)
	}
	all := w.Records()[records:]
	if len(all) != 3 {
		t.Fatalf("%d records", len(all))
	}
	if login := fmt.Sprint(all[0]); !strings.Contains(login, "IAMUser") || !strings.Contains(login, arn) || !strings.Contains(login, s.AccessKeyID) || all[0]["readOnly"] != true {
		t.Errorf("the login: %s", login)
	}
	for _, r := range all[1:] {
		if id := r["userIdentity"].(map[string]any); id["type"] != auth.TypeAssumedRole || id["arn"] != session ||
			id["principalId"] != s.AssumedRoleID || id["accessKeyId"] != s.AccessKeyID ||
			id["accountId"] != servicetest.AliceID {
			t.Errorf("a use: %v", id)
		}
	}
	for _, secret := range []string{string(s.SessionToken), string(s.SecretAccessKey)} {
		if servicetest.ContainsSecret(w.Lines(), secret) {
			t.Error("the audit records show a secret of the session")
		}
	}
	// The last use of a session's access key is not tracked.
	_, err = w.Do(w.Alice, kms.OpGetAccessKeyLastUsed, &kms.AccessKeyRequest{AccessKeyID: s.AccessKeyID})
	servicetest.Want(t, "the session's last use", err, kms.CodeNotFound)
}
