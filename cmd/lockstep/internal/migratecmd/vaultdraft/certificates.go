package vaultdraft

import (
	"bytes"
	"encoding/csv"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

const maxMappings = 50 // of a trust anchor

// criteria returns the patterns of a mapping, in the order cn, dns, email, ou, uri.
func criteria(m *kms.CertificateMapping) []*string {
	return []*string{&m.CommonName, &m.DNSName, &m.Email, &m.Unit, &m.URI}
}

// anchor returns the trust anchor of a role. Vault needs one match in each of its lists, and a mapping has one pattern
// of each kind, so there is a mapping for each combination.
func (r *Role) anchor(name string) kms.TrustAnchorEntry {
	c, all := r.Config, []kms.CertificateMapping{{Role: name}}
	for kind, patterns := range [][]string{c.CommonNames, c.DNSNames, c.Emails, c.Units, c.URIs} {
		var longer []kms.CertificateMapping
		for _, m := range all {
			for _, pattern := range patterns {
				if *criteria(&m)[kind] = pattern; len(longer) <= maxMappings {
					longer = append(longer, m)
				}
			}
		}
		if longer != nil {
			all = longer
		}
	}
	if len(slices.Concat(c.CommonNames, c.DNSNames, c.Emails, c.Units, c.URIs)) == 0 {
		all[0].CommonName = "*" // OpenBao also refuses a certificate without a common name.
	}
	return kms.TrustAnchorEntry{Name: name, Certificate: authorities(c.Certificate), Mappings: all}
}

// mapFlag returns a mapping as a value of --map.
func mapFlag(m kms.CertificateMapping) string {
	fields := []string{"role=" + m.Role}
	for i, kind := range []string{"cn", "dns", "email", "ou", "uri"} {
		if pattern := *criteria(&m)[i]; pattern != "" {
			fields = append(fields, kind+"="+pattern)
		}
	}
	var line strings.Builder
	_ = csv.NewWriter(&line).WriteAll([][]string{fields}) // A strings.Builder does not fail.
	return strings.TrimSuffix(line.String(), "\n")
}

// reviewShadows remarks on earlier trust anchors that may take a role's certificates. In Vault, the client chooses.
func (r *Role) reviewShadows(own kms.TrustAnchorEntry, others ...kms.TrustAnchorEntry) {
	for _, other := range others {
		if other.Name >= own.Name || !shareAuthority(other.Certificate, own.Certificate) {
			continue
		}
		for _, m := range other.Mappings {
			if slices.ContainsFunc(own.Mappings, func(n kms.CertificateMapping) bool { return mayOverlap(m, n) }) {
				review(&r.Review, "A certificate that also matches the role %s can log in only to that role "+
					"in Lockstep.",
					m.Role)
			}
		}
	}
}

func shareAuthority(a, b string) bool {
	these, _ := text.Certificates([]byte(a))
	those, _ := text.Certificates([]byte(b))
	for _, x := range these {
		for _, y := range those {
			if bytes.Equal(x.RawSubject, y.RawSubject) || bytes.Equal(x.RawIssuer, y.RawSubject) ||
				bytes.Equal(x.RawSubject, y.RawIssuer) {
				return true
			}
		}
	}
	return false
}

// mayOverlap reports whether a certificate with one name of each kind may match both mappings.
func mayOverlap(m, n kms.CertificateMapping) bool {
	for i, p := range criteria(&m) {
		a, b := strings.Split(*p, "*"), strings.Split(*criteria(&n)[i], "*")
		agree := func(has func(string, string) bool, x, y string) bool {
			return x == y || len(b) > 1 && has(x, y) || len(a) > 1 && has(y, x)
		}
		if *p != "" && *criteria(&n)[i] != "" &&
			!(agree(strings.HasPrefix, a[0], b[0]) && agree(strings.HasSuffix, a[len(a)-1], b[len(b)-1])) {
			return false
		}
	}
	return true
}
