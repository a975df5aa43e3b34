package integration

import (
	"crypto/x509"
	"path/filepath"
	"testing"

	"github.com/lockstep-kms/lockstep/integration/cluster"
	"github.com/lockstep-kms/lockstep/transport"
)

// The commands in docs/operations/certificates.md issue valid certificates, and renew them for the same keys.
func TestCertificatesByTheirPage(t *testing.T) {
	t.Parallel()
	dir, serials := t.TempDir(), map[string]bool{}
	for _, section := range []string{"Issuing certificates", "Renewing certificates"} {
		followIn(t, &cluster.Cluster{}, dir, "operations/certificates.md", section, 0)
		roots, err := transport.LoadPool(filepath.Join(dir, "ca", "ca.pem"))
		check(t, err)
		for _, name := range []string{"kms1", "kms1-api"} {
			pair, err := transport.LoadPair(filepath.Join(dir, "certs", name+".pem"), filepath.Join(dir, "certs", name+"-key.pem"))
			check(t, err)
			_, err = pair.Leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: "kms1.example.com"})
			check(t, err)
			serials[pair.Leaf.SerialNumber.String()] = true
		}
	}
	if len(serials) != 4 {
		t.Errorf("%d different certificates, want 4", len(serials))
	}
}
