package servicetest

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// IAMARN returns the ARN of an IAM resource, such as "user/carl".
func IAMARN(account, resource string) string { return "arn:aws:iam::" + account + ":" + resource }

// NewUser creates a user in alice's account with an access key and, unless document is "", an inline policy.
func (w *World) NewUser(t testing.TB, name string, document kms.PolicyDocument) Credentials {
	t.Helper()
	w.Must(t, w.Alice, kms.OpCreateUser, &kms.CreateUserRequest{Name: name})
	w.PutPolicy(t, "user/", name, document)
	return w.NewAccessKey(t, name)
}

// PutPolicy sets an inline policy on a user, group or role in alice's account.
func (w *World) PutPolicy(t testing.TB, noun, name string, document kms.PolicyDocument) {
	t.Helper()
	if document != "" {
		w.Must(t, w.Alice, IdentityKindOf(noun).Put, &kms.PutInlinePolicyRequest{Name: name, PolicyName: "p",
			PolicyDocument: document})
	}
}

// NewAccessKey creates an access key for a user in alice's account.
func (w *World) NewAccessKey(t testing.TB, name string) Credentials {
	t.Helper()
	a := w.Must(t, w.Alice, kms.OpCreateAccessKey, &kms.IdentityRequest{Name: name}).(*kms.AccessKeyAnswer)
	return Credentials{AccessKeyID: a.AccessKey.AccessKeyID, Secret: string(a.SecretAccessKey)}
}

// NewPolicy creates a managed policy in alice's account and returns its ARN.
func (w *World) NewPolicy(t testing.TB, name string, document kms.PolicyDocument) string {
	t.Helper()
	return w.Must(t, w.Alice, kms.OpCreatePolicy, &kms.CreatePolicyRequest{Name: name,
		PolicyDocument: document}).(*kms.PolicyAnswer).Policy.ARN
}

// NewGroup creates a group in alice's account with the given users and an inline policy.
func (w *World) NewGroup(t testing.TB, name string, document kms.PolicyDocument, users ...string) {
	t.Helper()
	w.Must(t, w.Alice, kms.OpCreateGroup, &kms.CreateGroupRequest{Name: name})
	w.PutPolicy(t, "group/", name, document)
	for _, u := range users {
		w.Must(t, w.Alice, kms.OpAddUserToGroup, &kms.GroupMemberRequest{Name: name, UserName: u})
	}
}

// IdentityKindOf returns the element of IdentityKinds with the given ARNPrefix, such as "user/".
func IdentityKindOf(noun string) IdentityKind {
	for _, k := range IdentityKinds {
		if k.ARNPrefix == noun {
			return k
		}
	}
	panic("there is no " + noun)
}

// CreateRequest returns the request that creates an identity of this kind in alice's account.
func (k IdentityKind) CreateRequest(name, path string) any {
	switch q := k.newCreateRequest(&Subject{Identity: name, account: AliceID}).(type) {
	case *kms.CreateUserRequest:
		q.Path, q.Tags = path, nil
		return q
	case *kms.CreateGroupRequest:
		q.Path = path
		return q
	case *kms.CreateRoleRequest:
		q.Path = path
		return q
	default:
		return q
	}
}

// WebTrust returns a trust policy that accepts an issuer's tokens under the given condition. ISSUER in the condition is
// replaced by the issuer's name.
func WebTrust(account, issuer, condition string) kms.PolicyDocument {
	name := strings.TrimPrefix(issuer, "https://")
	return kms.PolicyDocument(`{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"sts:AssumeRoleWithWebIdentity","Principal":{"Federated":"` +
		IAMARN(account, "oidc-provider/"+name) + `"},"Condition":` + strings.ReplaceAll(condition, "ISSUER", name) +
		`}]}`)
}

// TrustIssuer makes alice's account trust an issuer.
func (w *World) TrustIssuer(t testing.TB, issuer *oidctest.Issuer) string {
	t.Helper()
	return w.Must(t, w.Alice, kms.OpCreateOIDCProvider, &kms.CreateOIDCProviderRequest{URL: issuer.URL(),
		ClientIDList: []string{"lockstep"}, CACertificate: issuer.CA()}).(*kms.OIDCProviderAnswer).Provider.ARN
}

// Login exchanges a web identity token for a session of one of Alice's roles.
func (w *World) Login(n *Node, role, token string) (*kms.SessionAnswer, error) {
	a, err := n.Do(Credentials{}, kms.OpAssumeRoleWithWebIdentity,
		&kms.AssumeRoleWithWebIdentityRequest{RoleARN: IAMARN(AliceID, "role/"+role), RoleSessionName: "session",
			WebIdentityToken: kms.SensitiveString(token)})
	if err != nil {
		return nil, err
	}
	return a.(*kms.SessionAnswer), nil
}

// NewUserOf creates a user with an access key in the owner's account. A non-empty document becomes the user's inline
// policy.
func (w *World) NewUserOf(t testing.TB, owner Credentials, name string, document kms.PolicyDocument) Credentials {
	t.Helper()
	w.Must(t, owner, kms.OpCreateUser, &kms.CreateUserRequest{Name: name})
	w.PutInline(t, owner, kms.OpPutUserPolicy, name, document)
	a := w.Must(t, owner, kms.OpCreateAccessKey, &kms.IdentityRequest{Name: name}).(*kms.AccessKeyAnswer)
	return Credentials{AccessKeyID: a.AccessKey.AccessKeyID, Secret: string(a.SecretAccessKey)}
}

// PutInline puts an inline policy with the given operation, unless the document is "".
func (w *World) PutInline(t testing.TB, owner Credentials, op *kms.Operation, name string,
	document kms.PolicyDocument) {
	t.Helper()
	if document != "" {
		w.Must(t, owner, op, &kms.PutInlinePolicyRequest{Name: name, PolicyName: "p", PolicyDocument: document})
	}
}

// SessionOptions configures a World for tests that use sessions. It sets the node's clock to Epoch, because sessions
// are issued in log time and the node checks them against its clock.
var SessionOptions = Options{Regions: TwoRegions.Regions, Now: func() time.Time { return time.UnixMilli(Epoch) }}

// NewSession creates a role in the owner's account, and returns a Caller for a session of that role. Any identity of
// the account may assume the role.
func (w *World) NewSession(t testing.TB, owner Credentials, name string, document kms.PolicyDocument,
	limits ...kms.PolicyDocument) Caller {
	t.Helper()
	account := w.accountOf(owner)
	w.Must(t, owner, kms.OpCreateRole,
		&kms.CreateRoleRequest{Name: name, AssumeRolePolicyDocument: TrustPolicy(IAMARN(account, "root"))})
	w.PutInline(t, owner, kms.OpPutRolePolicy, name, document)
	actor := w.NewUserOf(t, owner, name+"-actor", Permit("sts:AssumeRole", "*"))
	q := &kms.AssumeRoleRequest{RoleARN: IAMARN(account, "role/"+name), RoleSessionName: "session"}
	for _, one := range limits {
		q.Policy = one
	}
	a := w.Must(t, actor, kms.OpAssumeRole, q).(*kms.SessionAnswer)
	return func(op *kms.Operation, request any) (any, error) {
		call := Call(Credentials{}, op, request)
		call.Auth.Header = http.Header{"Authorization": {"Bearer " + string(a.SessionToken)}}
		result, err := w.Service.Do(context.Background(), call)
		if err != nil {
			return nil, err
		}
		return result.Answer, nil
	}
}

// accountOf returns the account that an access key of the world belongs to.
func (w *World) accountOf(who Credentials) string {
	switch who {
	case w.Alice:
		return AliceID
	case w.Bob:
		return BobID
	}
	return Operator
}

// NewCarl creates the user carl in alice's account, allows him everything, and returns his access key.
func (w *World) NewCarl(t testing.TB) Credentials {
	t.Helper()
	w.Must(t, w.Alice, kms.OpCreateUser, &kms.CreateUserRequest{Name: "carl"})
	w.PutPolicy(t, "user/", "carl", AllowAll)
	return w.NewAccessKey(t, "carl")
}

// SessionToken calls GetSessionToken.
func (w *World) SessionToken(t testing.TB, who Credentials, seconds *int) *kms.SessionTokenAnswer {
	t.Helper()
	return w.Must(t, who, kms.OpGetSessionToken,
		&kms.GetSessionTokenRequest{DurationSeconds: seconds}).(*kms.SessionTokenAnswer)
}

// NewRole creates a role in alice's account with a trust policy and an inline policy, and returns its ARN.
func (w *World) NewRole(t testing.TB, name string, trust, document kms.PolicyDocument) string {
	t.Helper()
	w.Must(t, w.Alice, kms.OpCreateRole, &kms.CreateRoleRequest{Name: name, AssumeRolePolicyDocument: trust,
		MaxSessionDuration: new(43200)})
	w.PutPolicy(t, "role/", name, document)
	return IAMARN(AliceID, "role/"+name)
}

// EditRole changes the record of a role without any check, as an earlier release may have stored it.
func (w *World) EditRole(t testing.TB, account, name string, edit func(*kms.Identity)) {
	t.Helper()
	r, err := w.Gate.Background(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer r.Release()

	_, err = r.Commit(t.Context(), func() (*gate.Change, error) {
		old, err := r.View.Identity(account, kms.IdentityKey(kms.TypeRole, name))
		if err != nil {
			return nil, err
		}
		role, ids := old.Identity, r.View.IDs()
		edit(&role)
		event := r.ResourceEvent("EditRole", kms.Scope{Account: account}, "AWS::IAM::Role", role.ARN(r.Partition))
		c := &gate.Change{Event: "role.updated", Audit: []*audit.Record{event}}
		return c, c.Put(r, ids.Identity(account, role.Key()), &role, ids.IdentitiesOf(account, role.Type))
	})
	if err != nil {
		t.Fatal(err)
	}
}

// Assume calls AssumeRole, with a default session name if the request has none.
func (w *World) Assume(t testing.TB, who Credentials, q *kms.AssumeRoleRequest) *kms.SessionAnswer {
	t.Helper()
	if q.RoleSessionName == "" {
		q.RoleSessionName = "session"
	}
	return w.Must(t, who, kms.OpAssumeRole, q).(*kms.SessionAnswer)
}

// DoWithProof calls an operation on the node. The function proof adds the credentials to the call; see Bearer, SignedBy
// and ByCertificate.
func DoWithProof(n *Node, proof func(*gate.Call), op *kms.Operation, request any) (any, error) {
	call := Call(Credentials{}, op, request)
	proof(call)
	result, err := n.Service.Do(context.Background(), call)
	if err != nil {
		return nil, err
	}
	return result.Answer, nil
}

// Bearer returns a function that adds a bearer token to a call.
func Bearer[T ~string](token T) func(*gate.Call) {
	return func(c *gate.Call) { c.Auth.Header.Set("Authorization", "Bearer "+string(token)) }
}

// SignedBy returns a function that signs a call with Signature Version 4, using the AWS SDK for Go.
func SignedBy(t testing.TB, at time.Time, id, secret, token string) func(*gate.Call) {
	return func(c *gate.Call) {
		t.Helper()
		const body = `{"x":1}`
		q, err := http.NewRequest("POST", "https://kms.example/", strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		q.Header.Set("Content-Type", "application/x-amz-json-1.1")
		sum := sha256.Sum256([]byte(body))
		err = v4.NewSigner().SignHTTP(context.Background(), aws.Credentials{AccessKeyID: id, SecretAccessKey: secret,
			SessionToken: token}, q, hex.EncodeToString(sum[:]), "kms", FirstRegion, at)
		if err != nil {
			t.Fatal(err)
		}
		q.Header.Set("Content-Length", fmt.Sprint(len(body)))
		c.Auth = auth.Request{Method: q.Method, Host: q.URL.Host, RawPath: q.URL.EscapedPath(), Header: q.Header, BodySHA256: func() [32]byte { return sum },
			Source: "192.0.2.1", Services: []string{"kms"}}
	}
}

// WhoAmI calls GetCallerIdentity with the session's token and returns the error. Tests use it to check whether a
// session is valid.
func WhoAmI(n *Node, s *kms.SessionAnswer) error {
	_, err := DoWithProof(n, Bearer(s.SessionToken), kms.OpGetCallerIdentity, &kms.Empty{})
	return err
}

// LoginCode takes a person through the console's part of 'lockstep login', for a new issuer and a role of Alice's
// account. It returns the request that the command would send.
func (w *World) LoginCode(t testing.TB) *kms.RedeemLoginRequest {
	t.Helper()
	issuer := oidctest.New(t)
	w.Must(t, w.Alice, kms.OpTagOIDCProvider,
		&kms.TagProviderRequest{Provider: w.TrustIssuer(t, issuer),
			Tags: map[string]string{kms.ConsoleTag: "lockstep"}})
	trust := WebTrust(AliceID, issuer.URL(), `{"StringEquals":{"ISSUER:sub":"ann"}}`)
	w.Must(t, w.Alice, kms.OpCreateRole, &kms.CreateRoleRequest{Name: "login", AssumeRolePolicyDocument: trust})
	// This verifier and its challenge are the example of RFC 7636, appendix B.
	const verifier = "dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk"
	const challenge = "E9Melhoa2OwvFrEMTJguCHaoeK1t8URWbuGJSstw-cM"
	token := issuer.Token(map[string]any{"sub": "ann", "aud": "lockstep", "nonce": "n"})
	pending := w.Must(t, Credentials{}, kms.OpPrepareLogin, &kms.FinishSignInRequest{
		RoleARN: IAMARN(AliceID, "role/login"), Code: kms.SensitiveString(token), Verifier: "v", Nonce: "n",
		RedirectURI: "https://console.example", Challenge: challenge}).(*kms.PendingLogin)
	pending = w.Must(t, Credentials{}, kms.OpConfirmLogin,
		&kms.ConfirmLoginRequest{Code: pending.Code, Challenge: challenge}).(*kms.PendingLogin)
	return &kms.RedeemLoginRequest{Code: pending.Code, Verifier: verifier}
}
