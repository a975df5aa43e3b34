package integration

import (
	"crypto/x509"
	"os"
	"path/filepath"
	"testing"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/transport"
)

// The commands in docs/operations/README.md issue valid certificates, and renew them for the same keys.
func TestCertificatesByTheirPage(t *testing.T) {
	t.Parallel()
	dir, serials := t.TempDir(), map[string]bool{}
	for block := range 2 { // The first block issues, and the second renews.
		followIn(t, &testcluster.Cluster{}, dir, "operations/README.md", "Issuing certificates", block)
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

// After each step of the page's rotation, clients with the bundle of that step accept the API and operator
// certificates.
func TestNewCAReachesClients(t *testing.T) {
	t.Parallel()
	const page, section = "operations/README.md", "Rotating the CA"
	dir, none := t.TempDir(), &testcluster.Cluster{}
	in := func(file string) string { return filepath.Join(dir, file) }
	ca, err := transport.NewCA("old", transport.Validity{})
	check(t, err)
	check(t, ca.Save(in("ca")))
	check(t, os.Mkdir(in("certs"), 0o700))
	names := []string{"alice", "certs/kms1-api", "certs/kms2-api", "certs/kms3-api"}
	for _, name := range names {
		pair, err := ca.IssueServer([]string{"kms.example.com"}, transport.Validity{})
		if name == "alice" {
			pair, err = ca.IssueOperator(name, transport.Validity{})
		}
		check(t, err)
		check(t, pair.Save(in(name+".pem"), in(name+"-key.pem")))
	}
	accepted := func(bundle string) {
		t.Helper()
		roots, err := transport.LoadPool(in(bundle))
		check(t, err)
		for _, name := range names {
			pair, err := transport.LoadPair(in(name+".pem"), in(name+"-key.pem"))
			check(t, err)
			_, err = pair.Leaf.Verify(x509.VerifyOptions{Roots: roots,
				KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}})
			check(t, err)
		}
	}
	followIn(t, none, dir, page, section, 0)
	accepted("new/both.pem")
	followIn(t, none, dir, page, section, 2)
	accepted("new/both.pem")
	accepted("new/ca.pem")
}
