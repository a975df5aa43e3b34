package service_test

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// A caller that fails authentication learns no more than an unknown caller would. The log gets one line with the
// reason, under the request's id.
func TestRefusedIdentitiesAreLogged(t *testing.T) {
	c, log := servicetest.NewClock(), servicetest.NewLogCapture()
	w := newWorld(t, servicetest.Options{Now: c.Now, Logger: slog.New(log)})
	issuer, stranger := oidctest.New(t), oidctest.New(t)
	issuer.SetNow(c.Now)
	stranger.SetNow(c.Now)
	w.TrustIssuer(t, issuer)
	ca, other := servicetest.NewIssuingCA(t, c.Now()), servicetest.NewIssuingCA(t, c.Now())
	w.Must(t, w.Alice, kms.OpCreateTrustAnchor, &kms.CreateTrustAnchorRequest{Name: "a", Certificate: ca.PEM(),
		Mappings: []kms.CertificateMapping{
			{Role: "shop", CommonName: "orders"}, {Role: "none", CommonName: "none"}, {Role: "pod", CommonName: "pod"}}})
	w.NewRole(t, "shop", servicetest.AnchorTrust("a", ""), "")
	w.NewRole(t, "pod", servicetest.WebTrust(servicetest.AliceID, issuer.URL(), `{"StringEquals":{"ISSUER:sub":"s"}}`),
		"")
	login := func(role, token string) *gate.Call {
		return servicetest.Call(servicetest.Credentials{}, kms.OpAssumeRoleWithWebIdentity,
			&kms.AssumeRoleWithWebIdentityRequest{RoleARN: servicetest.IAMARN(servicetest.AliceID, "role/"+role),
				RoleSessionName: "session", WebIdentityToken: kms.SensitiveString(token)})
	}
	by := func(proofs ...func(*gate.Call)) *gate.Call {
		call := servicetest.Call(servicetest.Credentials{}, kms.OpGetCallerIdentity, &kms.Empty{})
		for _, proof := range proofs {
			proof(call)
		}
		return call
	}
	basic := func(id, secret string) *gate.Call {
		return servicetest.Call(servicetest.Credentials{AccessKeyID: id, Secret: secret}, kms.OpGetCallerIdentity, &kms.Empty{})
	}
	w.NewRole(t, "worker", servicetest.TrustPolicy(servicetest.IAMARN(servicetest.AliceID, "root")), "")
	session := w.Assume(t, w.Alice,
		&kms.AssumeRoleRequest{RoleARN: servicetest.IAMARN(servicetest.AliceID, "role/worker")})
	over := w.Assume(t, w.Alice, &kms.AssumeRoleRequest{RoleARN: servicetest.IAMARN(servicetest.AliceID, "role/worker"),
		DurationSeconds: new(900)})
	w.Must(t, w.Alice, kms.OpCreateUser, &kms.CreateUserRequest{Name: "u"})
	key := w.Must(t, w.Alice, kms.OpCreateAccessKey, &kms.IdentityRequest{Name: "u"}).(*kms.AccessKeyAnswer)
	w.Must(t, w.Alice, kms.OpUpdateAccessKey,
		&kms.UpdateAccessKeyRequest{Name: "u", AccessKeyID: key.AccessKey.AccessKeyID, Status: "Inactive"})
	w.Must(t, w.Alice, kms.OpRevokeSessions, &kms.RevokeSessionsRequest{Name: "worker"})
	c.Advance(20 * time.Minute) // The session called over has now expired.
	const nobody = "AKIAAAAAAAAAAAAAAAAA"
	claims := func(name string, value any) map[string]any {
		all := map[string]any{"aud": "lockstep", "sub": "s"}
		all[name] = value
		return all
	}
	hourAgo := c.Now().Add(-time.Hour).Unix()
	rows := map[string]struct {
		call *gate.Call
		says string // "" if no line is expected
	}{
		"no proof":               {by(), ""},
		"another scheme":         {by(func(c *gate.Call) { c.Auth.Header.Set("Authorization", "Digest a") }), "scheme"},
		"an unknown access key":  {basic(nobody, "secret"), "no such access key"},
		"a secret as its id":     {basic(w.Alice.Secret, w.Alice.AccessKeyID), "no such access key"},
		"a wrong secret":         {basic(w.Alice.AccessKeyID, "secret"), "secret access key is wrong"},
		"an inactive access key": {basic(key.AccessKey.AccessKeyID, string(key.SecretAccessKey)), "disabled"},
		"a wrong signature": {by(servicetest.SignedBy(t, c.Now(), w.Alice.AccessKeyID, "secret", "")),
			"does not match the request"},
		"a signature of an unknown key": {by(servicetest.SignedBy(t, c.Now(), nobody, "secret", "")),
			"no such access key"},
		"an old signature": {by(servicetest.SignedBy(t, c.Now().Add(-time.Hour), w.Alice.AccessKeyID,
			w.Alice.Secret, "")), "Signature expired"},
		"no session token":       {by(servicetest.Bearer("x")), "not issued by this cluster"},
		"a session that is over": {by(servicetest.Bearer(over.SessionToken)), "expired"},
		"a revoked session":      {by(servicetest.Bearer(session.SessionToken)), "revoked"},

		"a certificate of another authority": {by(servicetest.ByCertificate(servicetest.AliceID,
			other.Client(t, "orders", nil))), "not valid for the trust anchor arn:aws:rolesanywhere::" +
			servicetest.AliceID + ":trust-anchor/a: x509"},
		"one in another account": {by(servicetest.ByCertificate(servicetest.BobID,
			ca.Client(t, "orders", nil))), "No trust anchor of the account " + servicetest.BobID},
		"one that nothing maps": {by(servicetest.ByCertificate(servicetest.AliceID,
			ca.Client(t, "x", nil))), "No mapping"},
		"one of a role that is not there": {by(servicetest.ByCertificate(servicetest.AliceID,
			ca.Client(t, "none", nil))), "the role none"},
		"one of a role of others": {by(servicetest.ByCertificate(servicetest.AliceID,
			ca.Client(t, "pod", nil))), "does not trust"},

		"no token":              {login("pod", "x"), "not a JWT"},
		"another audience":      {login("pod", issuer.Token(claims("aud", "elsewhere"))), `audience "elsewhere"`},
		"an expired token":      {login("pod", issuer.Token(claims("exp", hourAgo))), "expired"},
		"an untrusted issuer":   {login("pod", stranger.Token(claims("sub", "hidden"))), "no OpenID Connect provider"},
		"a stranger's token":    {login("pod", stranger.Token(claims("iss", issuer.URL()))), "signature is not valid"},
		"a subject of others":   {login("pod", issuer.Token(claims("sub", "somebody\n"+strings.Repeat("x", 200)))), "not a string"},
		"a long subject":        {login("pod", issuer.Token(claims("sub", "somebody"+strings.Repeat("x", 200)))), "trust policy of pod"},
		"a role that is not":    {login("none", issuer.Token(claims("sub", "s"))), "does not exist"},
		"a role of other means": {login("shop", issuer.Token(claims("sub", "s"))), "trust policy of shop"},
	}
	for what, row := range rows {
		row.call.RequestID = "request of " + what
		c.Advance(time.Second / 10) // Stay within the limit on log lines per second.
		if _, err := w.Service.Do(context.Background(), row.call); err == nil {
			t.Errorf("%s is somebody", what)
		}
		lines := log.Lines(row.call.RequestID)
		if row.says == "" && len(lines) == 0 {
			continue
		}
		if len(lines) != 1 || !strings.Contains(lines[0], "an identity was refused") || !strings.Contains(lines[0], row.says) {
			t.Errorf("%s: logged %q", what, lines)
			continue
		}
		for _, hidden := range []string{w.Alice.Secret, "eyJ", "hidden", strings.Repeat("x", 150), "\n",
			string(session.SessionToken), string(over.SecretAccessKey)} {
			if strings.Contains(lines[0], hidden) {
				t.Errorf("%s: the line shows %q: %s", what, hidden, lines[0])
			}
		}
	}
	if _, err := w.Do(w.Alice, kms.OpGetCallerIdentity, &kms.Empty{}); err != nil ||
		len(log.Lines(servicetest.Call(w.Alice, nil, nil).RequestID)) != 0 {
		t.Errorf("who is not refused: %v, %q", err, log.Lines(servicetest.Call(w.Alice, nil, nil).RequestID))
	}
}

// A flood of refusals, from one source or many, does not fill the log. The next logged line reports how many were
// suppressed.
func TestRefusalsDoNotFillTheLog(t *testing.T) {
	c := servicetest.NewClock()
	log := servicetest.NewLogCapture()
	w := newWorld(t, servicetest.Options{Now: c.Now, Logger: slog.New(log)})
	refuse := func(id, source string) {
		call := servicetest.Call(servicetest.Credentials{}, kms.OpAssumeRoleWithWebIdentity,
			&kms.AssumeRoleWithWebIdentityRequest{RoleARN: servicetest.IAMARN(servicetest.AliceID, "role/r"),
				RoleSessionName: "session", WebIdentityToken: "x"})
		call.RequestID, call.Source = id, source
		_, err := w.Service.Do(t.Context(), call)
		servicetest.Want(t, id, err, kms.CodeInvalidIdentityToken)
	}
	for i := range 500 {
		refuse("one", fmt.Sprintf("2001:db8::%x", i))
	}
	if n := len(log.Lines("one")); n != 10 {
		t.Errorf("%d lines of one source", n)
	}
	c.Advance(time.Second)
	for i := range 500 {
		refuse("many", fmt.Sprintf("2001:db8:%x::1", i))
	}
	if lines := log.Lines("many"); len(lines) != 100 || !strings.Contains(lines[0], "refused_without_line=490") {
		t.Errorf("%d lines of many sources, the first is %q", len(lines), lines[:1])
	}
}
