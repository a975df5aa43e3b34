package vaultdraft

import (
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

func TestMayOverlap(t *testing.T) {
	for pair, want := range map[string]bool{"a a": true, "a ab": false, "a* ab": true, "ab* a": false, "a* *b": true,
		"a* b*": false, "*.a *.b": false, " a": true, "* a": true} {
		var m, n kms.CertificateMapping
		m.DNSName, n.DNSName, _ = strings.Cut(pair, " ")
		if mayOverlap(m, n) != want || mayOverlap(n, m) != want {
			t.Errorf("%q: want %t", pair, want)
		}
	}
}
