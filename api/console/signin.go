package console

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"maps"
	"net/url"
	"path"
	"strings"

	"github.com/lockstep-kms/lockstep/api/names"
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/kms"
)

// requireUnsealed reports whether the node is initialized and unsealed. If it is not, the visit is redirected to the
// page for the missing step.
func (v *visit) requireUnsealed() bool {
	switch {
	case !v.Health.Initialized:
		v.redirectURL = startPath
	case v.Health.Sealed:
		v.redirectURL = unsealPath
	}
	return v.redirectURL == ""
}

// authenticate identifies the visitor. If nobody is signed in, it shows the sign-in page instead.
func (v *visit) authenticate() (err error) {
	if v.isPost() && v.Health.Sealed {
		return kms.Errorf(kms.CodeSealed, "This node is sealed, so nothing was changed.")
	}
	if !v.requireUnsealed() {
		return nil
	}
	here, token := v.q.URL.RequestURI(), v.sessionToken()
	// The browser does not send the SameSite=Strict session cookie when the visitor follows a link from another site.
	// Load the page again from within the console, so that the cookie is sent if there is one.
	if token == "" && v.q.Header.Get("Sec-Fetch-Site") == "cross-site" {
		v.redirectViaPage(safeRedirectTarget(here))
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
		v.storeSessionToken("")
		v.Note = flashMessage{Text: "Your session has ended. Sign in again.", Bad: true}
	}
	if v.isPost() {
		v.Problem, v.Note = kms.Errorf(kms.CodeAccessDenied,
			"Your session has ended, so nothing was changed. Sign in again."), flashMessage{}
		v.Data["Draft"] = v.Text("document")
	}
	v.template, v.form = "sign-in", url.Values{"next": {here}}
	return showSignIn(v)
}

// redirectViaPage shows a page that navigates to the target by itself. The browser then treats the next request as
// same-site, which it would not do after an HTTP redirect.
func (v *visit) redirectViaPage(to string) { v.template, v.Data["To"] = "onward", to }

// safeRedirectTarget returns address if it is a page of the console, and the home page otherwise.
func safeRedirectTarget(address string) string {
	u, err := url.Parse(address)
	if err != nil || len(address) > 1024 || !strings.HasPrefix(address, homePath) || u.Path != path.Clean(u.Path) || strings.Contains(u.Path, `\`) {
		return homePath
	}
	return u.RequestURI()
}

func showHome(v *visit) error {
	if err := v.authenticate(); err != nil || v.Who == nil {
		return err
	}
	switch {
	case v.Operator() && v.may(kms.OpGetClusterStatus):
		v.redirectURL = "/ui/cluster"
	case v.may(kms.OpListKeys):
		v.redirectURL = "/ui/keys"
	default:
		v.redirectURL = reviewPath
	}
	return nil
}

func showSignIn(v *visit) error {
	if next := v.Field("next"); next != "" {
		v.form.Set("next", safeRedirectTarget(next))
	}
	if v.requireUnsealed() {
		v.showEquivalent(kms.OpGetSessionToken, sessionTokenRequest())
	}
	return nil
}

func sessionTokenRequest() *kms.GetSessionTokenRequest {
	return &kms.GetSessionTokenRequest{DurationSeconds: new(int(sessionCookie.maxAge.Seconds()))}
}

func signIn(v *visit) (err error) {
	switch v.Field("do") {
	case "out":
		signOut(v)
	case "provider":
		err = beginProviderSignIn(v, nil)
	default:
		err = signInWithAccessKey(v)
	}
	if err != nil {
		return v.redirectWithError(link(signInPath, "next", safeRedirectTarget(v.Field("next")), "do", v.Field("do")),
			err)
	}
	return nil
}

// signOut revokes the session. It removes the cookie even if that fails, because the person may be leaving the browser.
func signOut(v *visit) {
	note := flashMessage{Text: "You are signed out."}
	if token := v.sessionToken(); token != "" {
		v.authorization = "Bearer " + token
		_, err := v.do(kms.OpRevokeOwnSession, &kms.Empty{})
		if err != nil && kms.CodeOf(err).Class() != kms.ClassUnauthenticated {
			note = flashMessage{Bad: true, Text: "This browser is signed out, but a copy of its cookie may work " +
				"until the session expires: " + kms.AsError(err).Message}
		}
	}

	v.storeSessionToken("")
	v.redirect(signInPath, note)
}

func signInWithAccessKey(v *visit) error {
	v.authorization = "Basic " + base64.StdEncoding.EncodeToString([]byte(v.Field("id")+":"+v.Field("secret")))
	token, err := createSession(v, v.Field("role"))
	if kms.CodeOf(err) == kms.CodeUnauthenticated {
		return kms.Errorf(kms.CodeUnauthenticated,
			"The credentials were not accepted. Check the access key ID and secret, and that the access key is active.")
	}
	if err != nil {
		return err
	}
	v.redirectURL = safeRedirectTarget(v.Field("next"))
	return v.setSessionCookie(token)
}

// createSession returns a session token for the given role. If the role is empty, the token is for the caller.
func createSession(v *visit, role string) (kms.SensitiveString, error) {
	if role == "" {
		s, err := call[kms.SessionTokenAnswer](v, kms.OpGetSessionToken, sessionTokenRequest())
		if err != nil {
			return "", err
		}
		return s.SessionToken, nil
	}
	who, err := call[kms.CallerIdentityAnswer](v, kms.OpGetCallerIdentity, &kms.Empty{})
	if err != nil {
		return "", err
	}
	name := path.Base(arnResource(who.ARN))
	if len(name) < 2 { // too short for a session name
		name = who.UserID
	}
	s, err := call[kms.SessionAnswer](v, kms.OpAssumeRole, &kms.AssumeRoleRequest{RoleARN: v.arn(who.Account, "role/", role), RoleSessionName: name})
	if err != nil {
		return "", err
	}
	return s.SessionToken, nil
}

// setSessionCookie stores a session token in the browser. The token contains the whole session in encrypted form, so it
// can be too large for its two cookies.
func (v *visit) setSessionCookie(token kms.SensitiveString) error {
	if len(token) > 2*maxCookieBytes {
		return kms.Errorf(kms.CodeLimitExceeded, "This session is too large for a browser's cookie. Have the identity provider send fewer session tags.")
	}
	v.storeSessionToken(string(token))
	return nil
}

// arn expands the name of an identity or policy to an ARN. An ARN is returned unchanged.
func (v *visit) arn(account, kind, name string) string {
	if strings.HasPrefix(name, "arn:") {
		return name
	}
	return "arn:" + v.door.Partition + ":iam::" + account + ":" + kind + strings.TrimPrefix(name, kind)
}

// providerLogin is the state of a sign-in that is in progress at an identity provider.
type providerLogin struct {
	Role, State, Nonce, RedirectURI, Next string
	Verifier                              kms.SensitiveString
	Command                               *waitingCommand `json:",omitempty"` // set for 'lockstep login'
}

// beginProviderSignIn sends the browser to the identity provider. If a command is given, the sign-in is for that
// command and not for the console.
func beginProviderSignIn(v *visit, command *waitingCommand) error {
	role := v.arn(cmp.Or(v.Field("account"), v.door.Operator), "role/", v.Field("role"))
	at, err := call[kms.BeginSignInAnswer](v, kms.OpBeginSignIn, &kms.BeginSignInRequest{RoleARN: role})
	if err != nil {
		return err
	}
	to, err := url.Parse(at.Endpoint)
	if err != nil {
		return err
	}
	// Each account has its own redirect URI, which shows whose identity provider the browser returns from. An
	// authorization code therefore never goes to another account's provider (the mix-up attack of RFC 9700, 4.4.2.2).
	l := providerLogin{Role: role, State: rand.Text(), Nonce: rand.Text(), Command: command,
		Verifier:    kms.SensitiveString(rand.Text() + rand.Text()),
		RedirectURI: v.origin() + signInPath + "/" + names.SplitARN(role).AccountID,
		Next:        safeRedirectTarget(v.Field("next"))}
	challenge := sha256.Sum256([]byte(l.Verifier))
	query := to.Query()
	maps.Copy(query, url.Values{"response_type": {"code"}, "client_id": {at.ClientID}, "scope": {at.Scope}, "redirect_uri": {l.RedirectURI},
		"state": {l.State}, "nonce": {l.Nonce}, "code_challenge_method": {"S256"}, "code_challenge": {base64.RawURLEncoding.EncodeToString(challenge[:])}})
	to.RawQuery = query.Encode()
	loginCookie.set(v, pack(l))
	v.redirectViaPage(to.String()) // The Content-Security-Policy forbids a form to redirect to another site.
	return nil
}

func finishProviderSignIn(v *visit) error {
	var l providerLogin
	if !unpack(loginCookie.get(v), &l) || subtle.ConstantTimeCompare([]byte(l.State), []byte(v.Field("state"))) != 1 ||
		names.SplitARN(l.Role).AccountID != v.q.PathValue("account") {
		return kms.Errorf(kms.CodeInvalidRequest,
			"This sign-in was started in another browser or more than ten minutes ago. Sign in again.")
	}
	loginCookie.set(v, "")
	q := &kms.FinishSignInRequest{RoleARN: l.Role, Code: kms.SensitiveString(v.Field("code")), Verifier: l.Verifier,
		Nonce: l.Nonce, RedirectURI: l.RedirectURI, Error: v.Field("error"),
		ErrorDescription: v.Field("error_description")}
	if l.Command != nil {
		return explainDenial(askForConsent(v, l.Command, q), l.Role)
	}
	s, err := call[kms.SessionAnswer](v, kms.OpAssumeRoleWithWebIdentity, q)
	if err != nil {
		return explainDenial(err, l.Role)
	}
	v.redirectViaPage(safeRedirectTarget(l.Next))
	return v.setSessionCookie(s.SessionToken)
}

// explainDenial puts the refusal of a role or a provider into words for a person, who has never seen a token. It
// returns other errors unchanged.
func explainDenial(err error, role string) error {
	if kms.CodeOf(err) == kms.CodeInvalidIdentityToken {
		return kms.Errorf(kms.CodeAccessDenied, "%s", kms.AsError(err).Message)
	}
	if _, withheld := errors.AsType[*auth.Failure](err); !withheld || kms.CodeOf(err) != kms.CodeAccessDenied {
		return err // It states its own reason, such as a suspension.
	}
	return kms.Errorf(kms.CodeAccessDenied, "Your identity provider authenticated you, but %s does not exist or does "+
		"not trust you. Check the name, or ask an administrator of the account.", arnResource(role))
}
