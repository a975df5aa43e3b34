package iam

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// requireTrust refuses to renew a session if its login would certainly fail now. It relies only on the session fields
// of release 4. Access keys, children and sessions from AssumeRole have no such login.
func requireTrust(r *gate.Request, s *auth.Session) error {
	if s == nil || s.Role == "" || len(s.Parents) > 0 {
		return nil
	}
	i, err := r.View.Identity(s.Account, kms.IdentityKey(kms.TypeRole, s.Role))
	if err != nil {
		return err
	}
	switch kind, name, _ := strings.Cut(s.Issuer, "/"); {
	case kind == "auth":
		return requireAppRoleTrust(r, i, s, name)
	case strings.HasSuffix(kind, ":"+kms.ProviderOIDC):
		if _, err := r.View.Provider(s.Account, kms.ProviderOIDC, name); err != nil {
			return providerError(err, "OIDC provider")
		}
		return requireFederatedTrust(r, i, s, gate.ConditionValues{strings.ToLower(name) + ":sub": {s.Subject}})
	case strings.HasSuffix(kind, ":"+kms.ProviderTrustAnchor):
		return requireCertificateTrust(r, i, s, name)
	}
	return nil
}

const reasonUntrusted = "the role's trust policy no longer allows the login that created the token"

func errNotRenewed(reason string) error {
	return kms.Errorf(kms.CodeAccessDenied, "The token cannot be renewed, because %s.", reason)
}

func providerError(err error, noun string) error {
	if errors.Is(err, catalog.ErrNotFound) {
		return errNotRenewed("its " + noun + " was deleted")
	}
	return err
}

// requireAppRoleTrust ignores the secret ID, as Vault does. A login often spends it.
func requireAppRoleTrust(r *gate.Request, i *catalog.Identity, s *auth.Session, mount string) error {
	m, _, err := r.View.AuthMount(mount)
	switch {
	case err != nil:
		return err
	case m.Account != s.Account:
		return errNotRenewed("its auth mount no longer belongs to the role's account")
	case i.LoginSettings().RoleID == "":
		return errNotRenewed("the role no longer has a role ID")
	}
	return requireFederatedTrust(r, i, s, gate.ConditionValues{"aws:userid": {holderAt(m, s.Subject).UserID}})
}

func requireCertificateTrust(r *gate.Request, i *catalog.Identity, s *auth.Session, anchor string) error {
	p, err := r.View.Provider(s.Account, kms.ProviderTrustAnchor, anchor)
	if err != nil {
		return providerError(err, "trust anchor")
	}
	// The session has only the first value of each other attribute, so those cannot rule a mapping out.
	known := &x509.Certificate{Subject: pkix.Name{CommonName: s.Tags["x509Subject/CN"]}}
	mayMatch := func(m kms.CertificateMapping) bool {
		return strings.EqualFold(m.Role, i.Name) &&
			(m.CommonName == "" || auth.MappingMatches(&kms.CertificateMapping{CommonName: m.CommonName}, known))
	}
	switch {
	case !slices.ContainsFunc(p.Mappings, mayMatch):
		return errNotRenewed("its trust anchor no longer maps the certificate to the role")
	case !auth.TrustsCertificate(i.TrustPolicy(), i.ARN(r.Partition), p.ARN(r.Partition), s.Tags):
		return errNotRenewed(reasonUntrusted)
	}
	return nil
}

// requireFederatedTrust evaluates the trust policy for every possible login that has the known condition keys.
func requireFederatedTrust(r *gate.Request, i *catalog.Identity, s *auth.Session, known gate.ConditionValues) error {
	a := &policy.Analysis{Know: func(name, sub string) policy.Knowledge {
		return policy.Knowledge{Known: sub == "" && known[name] != nil, Values: known[name]}
	}}
	a.Evaluate(&policy.Query{KeyPolicy: i.TrustPolicy(), ResourceAccount: i.Account, Request: policy.Request{
		Action: kms.OpAssumeRoleWithWebIdentity.Action, Resource: i.ARN(r.Partition),
		Caller: policy.Caller{Kind: policy.Federated, ARN: s.Federated, Federated: s.Federated}}})
	if a.Outcome.Level == policy.No {
		return errNotRenewed(reasonUntrusted)
	}
	return nil
}
