package integration

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/lockstep-kms/lockstep/api/kmip/ttlv"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
)

const (
	accepted, rejected = true, false

	consoleCookie  = "__Host-lockstep-session"
	transitEncrypt = "transit/encrypt/app"
	formEncoded    = "application/x-www-form-urlencoded"
	somePlaintext  = `{"plaintext":"eA=="}`
)

// credentialUse presents one credential to one API.
type credentialUse struct {
	name    string
	refusal string // a pattern that tells a rejected credential from other failures
	try     func(*testcluster.Node) useResult
}

type useResult struct {
	ok, unavailable bool
	text, cookie    string
}

// expect tries each use at every node.
func (o *offboarding) expect(when string, ok bool, uses ...[]credentialUse) {
	o.t.Helper()
	for _, use := range slices.Concat(uses...) {
		for _, n := range o.c.Nodes {
			var got useResult
			o.c.Eventually(time.Minute, use.name, func(context.Context) error {
				if got = use.try(n); got.unavailable {
					return notYet("%s", got.text)
				}
				return nil
			})
			if got.ok != ok || !ok && !regexp.MustCompile(use.refusal).MatchString(got.text) {
				o.t.Errorf("%s: %s, %s: accepted is %t, want %t: %.300q", when, use.name, n.Name, got.ok, ok, got.text)
			}
		}
	}
}

// obtain returns the JSON response to a use.
func (o *offboarding) obtain(use credentialUse) value {
	return value{o.t, decodeJSON(o.t, []byte(use.try(o.node()).text))}
}

func (o *offboarding) post(address, text string, header ...string) *http.Request {
	h, err := http.NewRequestWithContext(o.t.Context(), http.MethodPost, address, strings.NewReader(text))
	check(o.t, err)
	for pair := range slices.Chunk(header, 2) {
		if pair[1] != "" {
			h.Header.Set(pair[0], pair[1])
		}
	}
	return h
}

// forward sends a request as a proxy would. Each has its own source, because a source's repeated failures are delayed.
func (o *offboarding) forward(as string, h *http.Request) useResult {
	o.requests++
	h.Header.Set("X-Forwarded-For", fmt.Sprintf("2001:db8:%x::1", o.requests))
	w, err := o.client(o.t, o.c, as).Transport.RoundTrip(h)
	check(o.t, err)
	defer w.Body.Close()
	text, err := io.ReadAll(w.Body)
	check(o.t, err)
	r := useResult{ok: w.StatusCode == http.StatusOK, text: string(text) + w.Header.Get("Location"),
		unavailable: w.StatusCode == http.StatusServiceUnavailable}
	for _, c := range w.Cookies() {
		if c.Name == consoleCookie {
			r.cookie = c.Value
		}
	}
	return r
}

// postUse returns a use at the main listener.
func (o *offboarding) postUse(name, refusal, as, path, text string, header ...string) credentialUse {
	header = append(header, "Authorization", o.Callers[as].Authorization)
	return credentialUse{name, refusal, func(n *testcluster.Node) useResult {
		return o.forward(as, o.post(n.APIAddr+path, text, header...))
	}}
}

func (o *offboarding) restUse(what, as string) credentialUse {
	return o.postUse(what+" at REST", "unauthenticated", as, "/v1/keys/"+o.keyID+"/encrypt", somePlaintext)
}

func (o *offboarding) assumeUse(as, role string) credentialUse {
	return o.postUse("AssumeRole", "access_denied", as, "/v1/assume-role",
		fmt.Sprintf(`{"role_arn":%q,"role_session_name":"test"}`, o.arn("role/"+role)))
}

func (o *offboarding) webIdentityUses(role, jwt string) []credentialUse {
	arn := o.arn("role/" + role)
	form := url.Values{"Action": {"AssumeRoleWithWebIdentity"}, "Version": {"2011-06-15"}, "RoleArn": {arn},
		"RoleSessionName": {"test"}, "WebIdentityToken": {jwt}}
	return []credentialUse{
		o.postUse("JWT at REST", "access_denied", "nobody", "/v1/assume-role-with-web-identity",
			fmt.Sprintf(`{"role_arn":%q,"role_session_name":"test","web_identity_token":%q}`, arn, jwt)),
		o.postUse("JWT at STS", "AccessDenied", "nobody", "/", form.Encode(), "Content-Type", formEncoded),
	}
}

func (o *offboarding) vaultUse(what, token, path string) credentialUse {
	return credentialUse{what + " at " + path, "permission denied", func(n *testcluster.Node) useResult {
		address := "https://" + n.Config.VaultListen + "/v1/" + path
		return o.forward("nobody", o.post(address, somePlaintext, "X-Vault-Token", token))
	}}
}

func (o *offboarding) loginUse(as, mount string, text []byte) credentialUse {
	const refusal = "permission denied|invalid certificate|invalid role or secret ID"
	return credentialUse{mount + " login", refusal, func(n *testcluster.Node) useResult {
		return o.forward(as, o.post("https://"+n.Config.VaultListen+"/v1/auth/"+mount+"/login", string(text)))
	}}
}

// tokenUses covers the APIs that take a token by itself.
func (o *offboarding) tokenUses(what, token string) []credentialUse {
	o.Callers["token"] = bearer(token)
	return []credentialUse{o.restUse(what, "token"), o.vaultUse(what, token, transitEncrypt), o.consoleUse(what, token)}
}

// signedUses covers the APIs that take Signature Version 4.
func (o *offboarding) signedUses(what string, c credentials) (all []credentialUse) {
	const amzJSON, plainJSON = "application/x-amz-json-1.1", "application/json"
	for _, api := range []struct{ service, path, contentType, target, text, refusal string }{
		{"kms", "/v1/keys/" + o.keyID + "/encrypt", plainJSON, "", somePlaintext, "unauthenticated"},
		{"kms", "/", amzJSON, "TrentService.Encrypt", `{"KeyId":"alias/app","Plaintext":"eA=="}`, "UnrecognizedClient"},
		{"tagging", "/", amzJSON, "ResourceGroupsTaggingAPI_20170126.GetResources", `{}`, "UnrecognizedClient"},
		{"sts", "/", formEncoded, "", "Action=GetCallerIdentity&Version=2011-06-15", "InvalidClientTokenId"},
		{"iam", "/", formEncoded, "", "Action=ListGroups&Version=2010-05-08", "InvalidClientTokenId"},
		{"kms-xks-proxy", "/xks/us-east-1/kms/xks/v1/keys/" + o.keyID + "/encrypt", plainJSON, "",
			encryptBody([]byte("x"), nil, ""),
			"AuthenticationFailed"},
	} {
		if api.service == "iam" && what == "own session" { // As in AWS, GetSessionToken gives no access to IAM.
			continue
		}
		name := what + " signing for " + api.service + " at " + api.path
		all = append(all, credentialUse{name, api.refusal, func(n *testcluster.Node) useResult {
			h := o.post(n.APIAddr+api.path, api.text, "Content-Type", api.contentType, "X-Amz-Target", api.target)
			sum := sha256.Sum256([]byte(api.text))
			by := aws.Credentials{AccessKeyID: c.id, SecretAccessKey: c.secret, SessionToken: c.token}
			check(o.t, v4.NewSigner().SignHTTP(h.Context(), by, h, hex.EncodeToString(sum[:]), api.service, "us-east-1",
				time.Now()))
			return o.forward("nobody", h)
		}})
	}
	return all
}

func (o *offboarding) consoleSignIn(n *testcluster.Node, key credentials, role string) useResult {
	form := url.Values{"id": {key.id}, "secret": {key.secret}, "role": {role}}
	r := o.forward("nobody", o.post(n.APIAddr+"/ui/sign-in", form.Encode(), "Content-Type", formEncoded,
		"Origin", n.APIAddr))
	r.ok = r.cookie != ""
	return r
}

func (o *offboarding) consoleSignInUse(key credentials) credentialUse {
	return credentialUse{"console sign-in", "/ui/sign-in", func(n *testcluster.Node) useResult {
		return o.consoleSignIn(n, key, "")
	}}
}

func (o *offboarding) consoleUse(what, token string) credentialUse {
	return credentialUse{what + " at the console", "Your session has ended", func(n *testcluster.Node) useResult {
		h := o.post(n.APIAddr+"/ui/keys", "", "Cookie", consoleCookie+"="+token)
		h.Method = http.MethodGet
		r := o.forward("nobody", h)
		r.ok = strings.Contains(r.text, o.keyID)
		return r
	}}
}

// kmipUses covers new connections, and one that stays open for as long as the node accepts its requests.
func (o *offboarding) kmipUses(as string) []credentialUse {
	const locate, refusal = 0x08, "reason 3:" // Authentication Not Successful
	dial := func(n *testcluster.Node) *tls.Conn {
		conn := o.dialKMIP(o.t, o.c, n, as)
		o.t.Cleanup(func() { conn.Close() })
		return conn
	}
	try := func(conn *tls.Conn) useResult {
		r := exchangeKMIP(o.t, conn, kmipRequest(locate))
		return useResult{ok: r.Find(ttlv.ResultStatus).Number == 0,
			text: fmt.Sprintf("reason %d: %s", r.Find(ttlv.ResultReason).Number, r.Find(ttlv.ResultMessage).Bytes)}
	}
	open := map[*testcluster.Node]*tls.Conn{}
	return []credentialUse{
		{"new KMIP connection", refusal, func(n *testcluster.Node) useResult { return try(dial(n)) }},
		{"open KMIP connection", refusal, func(n *testcluster.Node) useResult {
			if open[n] == nil {
				open[n] = dial(n)
			}
			r := try(open[n])
			if !r.ok {
				delete(open, n)
			}
			return r
		}},
	}
}
