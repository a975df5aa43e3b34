package service_test

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
	"github.com/lockstep-kms/lockstep/internal/trace"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// journal keeps log lines by the request that they are of.
type journal struct {
	mu sync.Mutex
	of map[string][]string // guarded by mu
}

func newJournal() *journal { return &journal{of: map[string][]string{}} }

func (j *journal) Enabled(_ context.Context, l slog.Level) bool { return l >= slog.LevelInfo }
func (j *journal) WithAttrs([]slog.Attr) slog.Handler           { return j }
func (j *journal) WithGroup(string) slog.Handler                { return j }

func (j *journal) Handle(ctx context.Context, r slog.Record) error {
	line := r.Message
	r.Attrs(func(a slog.Attr) bool {
		line += " " + a.String()
		return true
	})
	j.mu.Lock()
	defer j.mu.Unlock()
	id := trace.From(ctx).ID
	j.of[id] = append(j.of[id], line)
	return nil
}

func (j *journal) lines(request string) []string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Clone(j.of[request])
}

func (j *journal) all() (lines []string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, of := range j.of {
		lines = append(lines, of...)
	}
	return lines
}

// Whoever is refused is told as little as a stranger; the log has one line with the reason, under the request's id.
func TestRefusedIdentitiesAreLogged(t *testing.T) {
	c, log := newClock(), newJournal()
	w := newWorld(t, servicetest.Options{Now: c.now, Logger: slog.New(log)})
	issuer, stranger := oidctest.New(t), oidctest.New(t)
	issuer.SetNow(c.now)
	stranger.SetNow(c.now)
	w.trustIssuer(t, issuer)
	ca, other := newIssuingCA(t, c.now()), newIssuingCA(t, c.now())
	w.must(t, w.alice, kms.OpCreateTrustAnchor, &kms.CreateTrustAnchorRequest{Name: "a", Certificate: ca.pem(), Mappings: []kms.CertificateMapping{
		{Role: "shop", CommonName: "orders"}, {Role: "none", CommonName: "none"}, {Role: "pod", CommonName: "pod"}}})
	w.roleFor(t, "shop", anchorTrust("a", ""), "")
	w.roleFor(t, "pod", webTrust(aliceID, issuer.URL(), `{"StringEquals":{"ISSUER:sub":"s"}}`), "")
	login := func(role, token string) *gate.Call {
		return servicetest.Call(servicetest.Credentials{}, kms.OpAssumeRoleWithWebIdentity,
			&kms.AssumeRoleWithWebIdentityRequest{RoleARN: iamARN(aliceID, "role/"+role), RoleSessionName: "session", WebIdentityToken: kms.SensitiveString(token)})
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
	w.roleFor(t, "worker", trusting(iamARN(aliceID, "root")), "")
	session := w.assume(t, w.alice, &kms.AssumeRoleRequest{RoleARN: iamARN(aliceID, "role/worker")})
	over := w.assume(t, w.alice, &kms.AssumeRoleRequest{RoleARN: iamARN(aliceID, "role/worker"), DurationSeconds: new(900)})
	w.must(t, w.alice, kms.OpCreateUser, &kms.CreateUserRequest{Name: "u"})
	key := w.must(t, w.alice, kms.OpCreateAccessKey, &kms.IdentityRequest{Name: "u"}).(*kms.AccessKeyAnswer)
	w.must(t, w.alice, kms.OpUpdateAccessKey, &kms.UpdateAccessKeyRequest{Name: "u", AccessKeyID: key.AccessKey.AccessKeyID, Status: "Inactive"})
	w.must(t, w.alice, kms.OpRevokeSessions, &kms.RevokeSessionsRequest{Name: "worker"})
	c.advance(20 * time.Minute) // over's end
	const nobody = "AKIAAAAAAAAAAAAAAAAA"
	claims := func(name string, value any) map[string]any {
		all := map[string]any{"aud": "lockstep", "sub": "s"}
		all[name] = value
		return all
	}
	hourAgo := c.now().Add(-time.Hour).Unix()
	rows := map[string]struct {
		call *gate.Call
		says string // "" for no line
	}{
		"no proof":                      {by(), ""},
		"another scheme":                {by(func(c *gate.Call) { c.Auth.Header.Set("Authorization", "Digest a") }), "scheme"},
		"an unknown access key":         {basic(nobody, "secret"), "no such access key"},
		"a secret as its id":            {basic(w.alice.Secret, w.alice.AccessKeyID), "no such access key"},
		"a wrong secret":                {basic(w.alice.AccessKeyID, "secret"), "secret access key is wrong"},
		"an inactive access key":        {basic(key.AccessKey.AccessKeyID, string(key.SecretAccessKey)), "disabled"},
		"a wrong signature":             {by(signedBy(t, c.now(), w.alice.AccessKeyID, "secret", "")), "not that of the request"},
		"a signature of an unknown key": {by(signedBy(t, c.now(), nobody, "secret", "")), "no such access key"},
		"an old signature":              {by(signedBy(t, c.now().Add(-time.Hour), w.alice.AccessKeyID, w.alice.Secret, "")), "Signature expired"},
		"no session token":              {by(bearer("x")), "not one of this cluster"},
		"a session that is over":        {by(bearer(over.SessionToken)), "expired"},
		"a revoked session":             {by(bearer(session.SessionToken)), "revoked"},

		"a certificate of another authority": {by(byCertificate(aliceID, other.client(t, "orders", nil))), "not valid for the trust anchor arn:aws:rolesanywhere::" + aliceID + ":trust-anchor/a: x509"},
		"one in another account":             {by(byCertificate(bobID, ca.client(t, "orders", nil))), "No trust anchor of the account " + bobID},
		"one that nothing maps":              {by(byCertificate(aliceID, ca.client(t, "x", nil))), "No mapping"},
		"one of a role that is not there":    {by(byCertificate(aliceID, ca.client(t, "none", nil))), "the role none"},
		"one of a role of others":            {by(byCertificate(aliceID, ca.client(t, "pod", nil))), "does not trust"},

		"no token":              {login("pod", "x"), "not a JWT"},
		"another audience":      {login("pod", issuer.Token(claims("aud", "elsewhere"))), `audience "elsewhere"`},
		"an expired token":      {login("pod", issuer.Token(claims("exp", hourAgo))), "expired"},
		"an untrusted issuer":   {login("pod", stranger.Token(claims("sub", "hidden"))), "no OpenID Connect provider"},
		"a stranger's token":    {login("pod", stranger.Token(claims("iss", issuer.URL()))), "signature is not valid"},
		"a subject of others":   {login("pod", issuer.Token(claims("sub", "somebody\n"+strings.Repeat("x", 200)))), "not a string"},
		"a long subject":        {login("pod", issuer.Token(claims("sub", "somebody"+strings.Repeat("x", 200)))), "trust policy of pod"},
		"a role that is not":    {login("none", issuer.Token(claims("sub", "s"))), "not there"},
		"a role of other means": {login("shop", issuer.Token(claims("sub", "s"))), "trust policy of shop"},
	}
	for what, row := range rows {
		row.call.RequestID = "request of " + what
		c.advance(time.Second / 10) // so many a second have a line
		if _, err := w.Service.Do(context.Background(), row.call); err == nil {
			t.Errorf("%s is somebody", what)
		}
		lines := log.lines(row.call.RequestID)
		if row.says == "" && len(lines) == 0 {
			continue
		}
		if len(lines) != 1 || !strings.Contains(lines[0], "an identity was refused") || !strings.Contains(lines[0], row.says) {
			t.Errorf("%s: logged %q", what, lines)
			continue
		}
		for _, hidden := range []string{w.alice.Secret, "eyJ", "hidden", strings.Repeat("x", 150), "\n", string(session.SessionToken), string(over.SecretAccessKey)} {
			if strings.Contains(lines[0], hidden) {
				t.Errorf("%s: the line shows %q: %s", what, hidden, lines[0])
			}
		}
	}
	if _, err := w.Do(w.alice, kms.OpGetCallerIdentity, &kms.Empty{}); err != nil || len(log.lines(servicetest.Call(w.alice, nil, nil).RequestID)) != 0 {
		t.Errorf("who is not refused: %v, %q", err, log.lines(servicetest.Call(w.alice, nil, nil).RequestID))
	}
}

// A flood of refusals, from one place or from many, does not fill the log, and the next line tells how many there were.
func TestRefusalsDoNotFillTheLog(t *testing.T) {
	c := newClock()
	log := newJournal()
	w := newWorld(t, servicetest.Options{Now: c.now, Logger: slog.New(log)})
	refuse := func(id, source string) {
		call := servicetest.Call(servicetest.Credentials{}, kms.OpAssumeRoleWithWebIdentity, &kms.AssumeRoleWithWebIdentityRequest{RoleARN: iamARN(aliceID, "role/r"), RoleSessionName: "session", WebIdentityToken: "x"})
		call.RequestID, call.Source = id, source
		_, err := w.Service.Do(t.Context(), call)
		want(t, id, err, kms.CodeInvalidIdentityToken)
	}
	for i := range 500 {
		refuse("one", fmt.Sprintf("2001:db8::%x", i))
	}
	if n := len(log.lines("one")); n != 10 {
		t.Errorf("%d lines of one source", n)
	}
	c.advance(time.Second)
	for i := range 500 {
		refuse("many", fmt.Sprintf("2001:db8:%x::1", i))
	}
	if lines := log.lines("many"); len(lines) != 100 || !strings.Contains(lines[0], "refused_without_line=490") {
		t.Errorf("%d lines of many sources, the first is %q", len(lines), lines[:1])
	}
}
