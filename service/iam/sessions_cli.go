package iam

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"strings"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// This file serves 'lockstep login', which takes three requests. The browser makes the first two, and the command the
// last. Each may go to another node, so what the first one decided travels in a sealed code:
//
//	PrepareLogin    redeems the provider's code and applies the trust policy; returns an unconfirmed code
//	ConfirmLogin    follows the person's click; returns a confirmed code
//	RedeemLogin     issues the session
//
// A code opens only with the command's PKCE challenge, and the last request must present the verifier. Nothing is
// stored, so a code can be redeemed twice, but only by the command that holds the verifier.

// A loginStage says what a code is good for, and for how long.
type loginStage struct {
	purpose string // of the sealed token; a new format of loginCode needs new purposes
	life    time.Duration
}

var (
	unconfirmed = loginStage{"unconfirmed login 1", 10 * time.Minute}
	confirmed   = loginStage{"confirmed login 1", 2 * time.Minute} // long enough to paste the code
)

// loginCode is the content of a code. It is a CBOR array, which keeps the code short enough to be pasted.
// From level 5, the name of the origin follows the array if it differs from Person.
type loginCode struct {
	_       struct{} `cbor:",toarray"`
	Expires int64    // by the log's clock, Unix milliseconds
	// Any change to the role or to the provider voids the code, because the trust policy is not evaluated again.
	RoleARN          string
	RoleRevision     uint64
	Provider         string
	ProviderRevision uint64

	Person, Subject, Audience string
	Seconds                   int
	Tags                      map[string]string
	Transitive                []string
}

// maxLoginCode limits a code's length, so that it fits into a URL. A longer one would not fit into a session either.
const maxLoginCode = 8192

func commandLineHandlers(all map[*kms.Operation]*gate.Handler) {
	all[kms.OpPrepareLogin] = gate.Read(nil, prepareLogin, gate.Lasting, gate.RequestConditions(assumeRoleConditions))
	all[kms.OpConfirmLogin] = gate.Read(nil, confirmLogin, gate.Lasting)
	all[kms.OpAssumeRoleWithWebIdentity].AddAlternate(gate.Read(nil, redeemLogin, gate.Lasting,
		gate.AuditResponse(sessionAudit)))
}

func prepareLogin(r *gate.Request, q *kms.FinishSignInRequest) (any, error) {
	s, err := allowSignIn(r, q)
	if err != nil {
		return nil, err
	}
	longest := int(s.role.MaxSession)
	if s.params.duration = new(gate.OrElse(q.DurationSeconds, longest)); *s.params.duration > longest {
		return nil, kms.Errorf(kms.CodeValidation, "A session of this role can last at most %d minutes. Run "+
			"'lockstep login' again without --duration.", longest/60)
	}
	if s.longest > 0 {
		*s.params.duration = min(*s.params.duration, s.longest)
	}
	return unconfirmed.seal(r, s, q.Challenge)
}

func confirmLogin(r *gate.Request, q *kms.ConfirmLoginRequest) (any, error) {
	s, err := unconfirmed.open(r, q.Code, q.Challenge)
	if err != nil {
		return nil, err
	}
	return confirmed.seal(r, s, q.Challenge)
}

func redeemLogin(r *gate.Request, q *kms.RedeemLoginRequest) (any, error) {
	challenge := sha256.Sum256([]byte(q.Verifier))
	s, err := confirmed.open(r, q.Code, base64.RawURLEncoding.EncodeToString(challenge[:]))
	if err != nil {
		return nil, err
	}
	return s.issue(r)
}

func (stage loginStage) seal(r *gate.Request, s *webSession, challenge string) (any, error) {
	if err := setOrigin(r, &auth.Session{}); err != nil { // Do not ask a suspended person for consent.
		return nil, err
	}
	c := loginCode{Expires: r.LogNow() + stage.life.Milliseconds(), RoleARN: s.params.role,
		RoleRevision: s.role.Revision, Provider: s.provider.Name, ProviderRevision: s.provider.Revision,
		Person: s.params.name, Subject: s.subject, Audience: s.audience, Seconds: *s.params.duration,
		Tags: s.params.tags, Transitive: s.transitive}
	plain, err := cbor.Marshal(c)
	if err != nil {
		return nil, err
	}
	if name := r.Principal.Origin.Name; name != strings.ToLower(c.Person) {
		plain = append(plain, name...)
	}
	sealed, err := r.View.SealToken(stage.purpose, []byte(challenge), plain)
	if err != nil {
		return nil, err
	}
	code := base64.RawURLEncoding.EncodeToString(sealed)
	if len(code) > maxLoginCode {
		return nil, kms.Errorf(kms.CodeLimitExceeded, "This session is too large. Have the identity provider send "+
			"fewer session tags.")
	}
	r.NoteResource(c.RoleARN, role.resource)
	return &kms.PendingLogin{Code: kms.SensitiveString(code), RoleARN: c.RoleARN, Person: c.Person,
		DurationSeconds: c.Seconds}, nil
}

// open returns the session that a code stands for, and makes its person the caller.
func (stage loginStage) open(r *gate.Request, code kms.SensitiveString, challenge string) (*webSession, error) {
	refused := func(why string) error {
		return withReason(kms.Errorf(kms.CodeInvalidIdentityToken, "%s Run 'lockstep login' again.", why), "%s", why)
	}
	var c loginCode
	sealed, _ := base64.RawURLEncoding.DecodeString(string(code)) // A damaged code does not open.
	plain, err := r.View.OpenToken(stage.purpose, []byte(challenge), sealed)
	name, malformed := cbor.UnmarshalFirst(plain, &c)
	// Holders of replaced key shares can still seal under an old term, so only the present one counts.
	if err != nil || seal.TokenTerm(sealed) != r.View.Term() || malformed != nil {
		return nil, refused("The code is incomplete, or belongs to another login or cluster.")
	}
	if left := c.Expires - r.LogNow(); left <= 0 || left > 2*stage.life.Milliseconds() { // Clocks may have been ahead.
		return nil, refused("The login took too long.")
	}
	changed := refused("The role or the identity provider was changed during the login.")
	i, err := roleByARN(r, c.RoleARN)
	if err != nil {
		return nil, err
	}
	if i == nil || i.Revision != c.RoleRevision {
		return nil, changed
	}
	p, err := r.View.Provider(i.Account, kms.ProviderOIDC, c.Provider)
	if err != nil || p.Revision != c.ProviderRevision {
		return nil, changed
	}
	setWebIdentity(r, p, c.Subject, c.Audience, cmp.Or(string(name), strings.ToLower(c.Person)))
	r.Note("roleArn", c.RoleARN)
	r.Note("roleSessionName", c.Person)
	r.NoteInt("durationSeconds", c.Seconds)
	r.NoteMap("principalTags", c.Tags)
	return &webSession{i, p, c.Subject, c.Audience,
		sessionParams{role: c.RoleARN, name: c.Person, duration: &c.Seconds, tags: c.Tags}, c.Transitive, 0}, nil
}
