package review

import (
	"cmp"
	"crypto/x509"
	"crypto/x509/pkix"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/paging"
)

const (
	typeProvider     = "provider"
	typeTrustAnchor  = "trust-anchor"
	typeAuthMount    = "auth-mount"
	typeOtherAccount = "other-account"
)

var (
	ownAccountAllows = policy.If("its own account allows it")
	allowAll, _      = policy.Parse(policy.IdentityPolicy,
		`{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"*","Resource":"*"}}`)
)

// stranger returns the actor for a principal of another account, or nil if the name is of this account. It is made
// from the name alone, with the most that its account could allow.
func (v *review) stranger(name string) *actor {
	p := &auth.Principal{Type: kms.TypeUser, Account: cmp.Or(accountOf(name), name), ARN: name,
		Holder: policy.AnyHolder, Identity: []auth.Policy{{Document: allowAll}}}
	if p.Account == v.Scope.Account {
		return nil
	}
	who := &actor{Principal: p, stranger: true}
	switch {
	case name == "*":
		who.outside = v.Scope.Account
	case name == p.Account:
		p.ARN = v.RootARN(name)
	case strings.Contains(name, ":role/"), strings.Contains(name, ":assumed-role/"):
		p.Type, p.Role = auth.TypeAssumedRole, name
	}
	p.Complete(nil)
	return who
}

// issuerType returns the type of one of the account's issuers, or "" if there is no such issuer.
func (v *review) issuerType(issuer string) string {
	if path, ok := strings.CutPrefix(issuer, "auth/"); ok {
		if m, _, err := v.View.AuthMount(path); err != nil || m.Account == v.Scope.Account {
			return typeAuthMount
		}
	}
	types := map[string]string{kms.ProviderOIDC: typeProvider, kms.ProviderTrustAnchor: typeTrustAnchor}
	for kind, name := range types {
		_, rest, _ := strings.Cut(issuer, "/")
		if p, err := v.View.Provider(v.Scope.Account, kind, rest); err == nil && p.ARN(v.Partition) == issuer {
			return name
		}
	}
	return ""
}

// mayLogIn returns whether a subject of an issuer may enter a role. An empty subject is unknown.
func (v *review) mayLogIn(kind, issuer, subject string, role *actor) policy.Outcome {
	who := &actor{Principal: &auth.Principal{Type: auth.TypeWebIdentity, Account: v.Scope.Account, ARN: issuer,
		Federated: issuer, Name: subject}}
	_, name, _ := strings.Cut(issuer, "/")
	o := policy.Always
	switch kind {
	case typeTrustAnchor:
		return v.mayPresentCertificate(name, subject, role)
	case typeAuthMount:
		o = policy.Certainly(role.identity.LoginSettings().RoleID != "").
			And(policy.If("it has a secret ID of the role"))
	case typeProvider:
		if subject != "" {
			who.subjectKey = strings.ToLower(name) + ":sub"
		}
	default:
		return policy.Never
	}
	return o.And(v.analyze(who, kms.OpAssumeRoleWithWebIdentity, role.asTarget()).Outcome)
}

func (v *review) mayPresentCertificate(anchor, commonName string, role *actor) (mapped policy.Outcome) {
	p, err := v.View.Provider(v.Scope.Account, kms.ProviderTrustAnchor, anchor)
	if err != nil {
		return policy.Unreadable
	}
	for _, m := range p.Mappings {
		if strings.EqualFold(m.Role, role.Name) {
			mapped = mapped.Or(matchesMapping(m, commonName))
		}
	}
	if mapped.Level == policy.No {
		return mapped
	}
	a := &policy.Analysis{Know: func(name, sub string) policy.Knowledge {
		if name == "aws:sourcearn" {
			return equals(p.ARN(v.Partition))
		}
		if name == "aws:principaltag" && strings.EqualFold(sub, "x509Subject/CN") && commonName != "" {
			return equals(commonName)
		}
		return unknown
	}}
	a.Evaluate(&policy.Query{KeyPolicy: cmp.Or(role.identity.TrustPolicy(), unreadablePolicy),
		Request: policy.Request{Action: kms.OpAssumeRole.Action, Resource: role.arn,
			Caller: policy.Caller{Kind: policy.Service, ARN: kms.OpCreateTrustAnchor.Source}}})
	v.spent += stepWork + a.Spent
	return mapped.And(a.Outcome)
}

// matchesMapping is never certain, because another mapping may take the certificate first.
func matchesMapping(m kms.CertificateMapping, commonName string) policy.Outcome {
	o := policy.Certainly(commonName == "" || m.CommonName == "" || auth.MappingMatches(
		&kms.CertificateMapping{CommonName: m.CommonName},
		&x509.Certificate{Subject: pkix.Name{CommonName: commonName}}))
	for _, rule := range [][2]string{{"common name", m.CommonName}, {"unit", m.Unit}, {"DNS name", m.DNSName},
		{"URI", m.URI}, {"email address", m.Email}} {
		if rule[1] != "" {
			o = o.And(policy.Compare("the certificate's "+rule[0], "matches", rule[1:], false))
		}
	}
	return o
}

// outsiders returns who may reach the resource from outside the account by entering a role.
func (v *review) outsiders(role *actor) (all []kms.PrincipalAccess) {
	seen := map[string]bool{}
	for _, t := range role.allTrustees() {
		if seen[t.Name] {
			continue
		}
		seen[t.Name] = true
		issuers := []string{t.Name}
		if t.Name == kms.OpCreateTrustAnchor.Source {
			issuers = paging.Each(v.View.Anchors(v.Scope.Account), func(a *auth.Anchor) string { return a.ARN })
		}
		for _, name := range issuers {
			if t.Foreign {
				kind := v.issuerType(name)
				all = appendWay(all, name, kind, role.enteredIf(v.mayLogIn(kind, name, "", role)))
			} else if who := v.stranger(name); who != nil {
				all = appendWay(all, name, typeOtherAccount,
					role.enteredIf(ownAccountAllows.And(v.mayAssume(who, role))))
			}
		}
	}
	return all
}

// addOtherAccounts adds the principals of other accounts that a key's policy and grants name.
func (v *review) addOtherAccounts(a *kms.WhoCanAnswer, op *kms.Operation, t *target) {
	names := cmp.Or(t.key.Policy.Document.Policy(), unreadablePolicy).Principals()
	for _, grants := range t.grantees {
		names = append(names, paging.Each(grants, func(g *catalog.Grant) string { return g.GranteePrincipal })...)
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		who := v.stranger(name)
		if who == nil {
			continue
		}
		if a.Others = append(a.Others, name); op.Foreign {
			w := v.analyze(who, op, t)
			w.Outcome, w.source, w.policyID = ownAccountAllows.And(w.Outcome), policy.FromKeyPolicy.String(), t.arn
			if w.grant != "" {
				w.source, w.policyID = policy.FromGrant.String(), ""
			}
			a.Principals = appendWay(a.Principals, name, typeOtherAccount, w)
		}
	}
}
