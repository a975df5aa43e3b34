package console

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"maps"
	"net/url"
	"path"
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
)

// ready leads to what has to happen before anybody can sign in, and reports whether that is nothing.
func (v *visit) ready() bool {
	switch {
	case !v.Health.Initialized:
		v.next = startPath
	case v.Health.Sealed:
		v.next = unsealPath
	}
	return v.next == ""
}

// admit finds out who visits. Where that is nobody, the visit becomes one of the sign-in page.
func (v *visit) admit() (err error) {
	if v.posted() && v.Health.Sealed {
		return kms.Errorf(kms.CodeSealed, "This node is sealed, so nothing was changed.")
	}
	if !v.ready() {
		return nil
	}
	here, token := v.q.URL.RequestURI(), sessionCookie.get(v)
	if token == "" && v.q.Header.Get("Sec-Fetch-Site") == "cross-site" { // a link in a ticket: the browser holds the cookie back
		v.onward(ownPage(here))
		return nil
	}
	if token != "" {
		v.authorization = "Bearer " + token
		v.Who, err = call[kms.CallerIdentityAnswer](v, kms.OpGetCallerIdentity, &kms.Empty{})
		if kms.CodeOf(err) == kms.CodeCannotConfirm {
			v.Behind = true
			v.Who, err = call[kms.CallerIdentityAnswer](v, kms.OpGetCallerIdentity, &kms.Empty{})
		}
		if err == nil || kms.CodeOf(err).Class() != kms.ClassUnauthenticated {
			return err
		}
		sessionCookie.set(v, "")
		v.Note = note{Text: "Your session has ended. Sign in again.", Bad: true}
	}
	if v.posted() {
		v.Problem, v.Note = kms.Errorf(kms.CodeAccessDenied, "Your session has ended, so nothing was changed. Sign in again."), note{}
		v.Data["Draft"] = v.Text("document")
	}
	v.template, v.form = "sign-in", url.Values{"next": {here}}
	return showSignIn(v)
}

// onward shows a page that goes on by itself. The request after it comes from our own site, which after a redirect it would not.
func (v *visit) onward(to string) { v.template, v.Data["To"] = "onward", to }

// ownPage returns an address if it is one of the console, and otherwise the first page.
func ownPage(address string) string {
	u, err := url.Parse(address)
	if err != nil || len(address) > 1024 || !strings.HasPrefix(address, homePath) || u.Path != path.Clean(u.Path) || strings.Contains(u.Path, `\`) {
		return homePath
	}
	return u.RequestURI()
}

func showHome(v *visit) error {
	if err := v.admit(); err != nil || v.Who == nil {
		return err
	}
	v.next = "/ui/keys"
	if v.Operator() {
		if _, err := v.do(kms.OpGetClusterStatus, &kms.Empty{}); kms.CodeOf(err) != kms.CodeAccessDenied {
			v.next = "/ui/cluster"
		}
	}
	return nil
}

func showSignIn(v *visit) error {
	if v.ready() {
		v.offer(kms.OpGetSessionToken, ownSession())
	}
	return nil
}

func ownSession() *kms.GetSessionTokenRequest {
	return &kms.GetSessionTokenRequest{DurationSeconds: new(int(sessionCookie.lasts.Seconds()))}
}

func signIn(v *visit) (err error) {
	switch v.Field("do") {
	case "out":
		sessionCookie.set(v, "")
		v.lead(signInPath, note{Text: "You are signed out."})
	case "provider":
		err = toProvider(v)
	default:
		err = withAccessKey(v)
	}
	if err != nil {
		return v.leadBack(link(signInPath, "next", ownPage(v.Field("next")), "do", v.Field("do")), err)
	}
	return nil
}

func withAccessKey(v *visit) error {
	v.authorization = "Basic " + base64.StdEncoding.EncodeToString([]byte(v.Field("id")+":"+v.Field("secret")))
	token, err := sessionOf(v, v.Field("role"))
	if kms.CodeOf(err) == kms.CodeUnauthenticated {
		return kms.Errorf(kms.CodeUnauthenticated, "This access key and secret are not accepted. Check both, and that the key is active.")
	}
	if err != nil {
		return err
	}
	v.next = ownPage(v.Field("next"))
	return v.keep(token)
}

// sessionOf returns a session of the caller, or of a role that it assumes.
func sessionOf(v *visit, role string) (kms.SensitiveString, error) {
	if role == "" {
		s, err := call[kms.SessionTokenAnswer](v, kms.OpGetSessionToken, ownSession())
		if err != nil {
			return "", err
		}
		return s.SessionToken, nil
	}
	who, err := call[kms.CallerIdentityAnswer](v, kms.OpGetCallerIdentity, &kms.Empty{})
	if err != nil {
		return "", err
	}
	name := path.Base(short(who.ARN))
	if len(name) < 2 { // too short for a session
		name = who.UserID
	}
	s, err := call[kms.SessionAnswer](v, kms.OpAssumeRole, &kms.AssumeRoleRequest{RoleARN: v.arn(who.Account, "role/", role), RoleSessionName: name})
	if err != nil {
		return "", err
	}
	return s.SessionToken, nil
}

// keep gives the browser a session's token, which is sealed, and all that a session needs.
func (v *visit) keep(token kms.SensitiveString) error {
	if len(token) > maxCookie {
		return kms.Errorf(kms.CodeLimitExceeded, "This session is too large for a browser's cookie. Have the identity provider send fewer session tags.")
	}
	sessionCookie.set(v, string(token))
	return nil
}

// arn completes the name of an identity or policy, unless it is an ARN.
func (v *visit) arn(account, kind, name string) string {
	if strings.HasPrefix(name, "arn:") {
		return name
	}
	return "arn:" + v.door.Partition + ":iam::" + account + ":" + kind + strings.TrimPrefix(name, kind)
}

// login is a sign-in at an identity provider that is under way.
type login struct {
	Role, State, Nonce, RedirectURI, Next string
	Verifier                              kms.SensitiveString
}

func toProvider(v *visit) error {
	role := v.arn(cmp.Or(v.Field("account"), v.door.Operator), "role/", v.Field("role"))
	at, err := call[kms.BeginSignInAnswer](v, kms.OpBeginSignIn, &kms.BeginSignInRequest{RoleARN: role})
	if err != nil {
		return err
	}
	to, err := url.Parse(at.Endpoint)
	if err != nil {
		return err
	}
	// Each account has its own way back, so that one tenant's provider is never handed the code of another's (RFC 9700, 4.4.2.2).
	l := login{Role: role, State: rand.Text(), Nonce: rand.Text(), Verifier: kms.SensitiveString(rand.Text() + rand.Text()),
		RedirectURI: v.origin() + signInPath + "/" + splitARN(role).account, Next: ownPage(v.Field("next"))}
	challenge := sha256.Sum256([]byte(l.Verifier))
	query := to.Query()
	maps.Copy(query, url.Values{"response_type": {"code"}, "client_id": {at.ClientID}, "scope": {at.Scope}, "redirect_uri": {l.RedirectURI},
		"state": {l.State}, "nonce": {l.Nonce}, "code_challenge_method": {"S256"}, "code_challenge": {base64.RawURLEncoding.EncodeToString(challenge[:])}})
	to.RawQuery = query.Encode()
	loginCookie.set(v, pack(l))
	v.onward(to.String()) // the Content-Security-Policy lets no form lead to another site
	return nil
}

func backFromProvider(v *visit) error {
	var l login
	if !unpack(loginCookie.get(v), &l) || subtle.ConstantTimeCompare([]byte(l.State), []byte(v.Field("state"))) != 1 || splitARN(l.Role).account != v.q.PathValue("account") {
		return kms.Errorf(kms.CodeInvalidRequest, "This sign-in was not begun in this browser, or more than ten minutes ago. Sign in again.")
	}
	loginCookie.set(v, "")
	if refusal := v.Field("error"); refusal != "" {
		return kms.Errorf(kms.CodeAccessDenied, "The identity provider did not sign you in: %.60q. Try again, or ask its administrator.", refusal)
	}
	s, err := call[kms.SessionAnswer](v, kms.OpAssumeRoleWithWebIdentity,
		&kms.FinishSignInRequest{RoleARN: l.Role, Code: kms.SensitiveString(v.Field("code")), Verifier: l.Verifier, Nonce: l.Nonce, RedirectURI: l.RedirectURI})
	if kms.CodeOf(err) == kms.CodeAccessDenied {
		return kms.Errorf(kms.CodeAccessDenied, "Your identity provider knows you, but %s does not exist or does not trust you. Check the name, or ask an administrator of the account.", short(l.Role))
	}
	if err != nil {
		return err
	}
	v.onward(ownPage(l.Next))
	return v.keep(s.SessionToken)
}
