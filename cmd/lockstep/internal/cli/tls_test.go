package cli

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/internal/testutil/wait"
	"github.com/lockstep-kms/lockstep/transport"
)

func TestLongRunningCommandFollowsARenewal(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	t.Chdir(t.TempDir())
	ca, err := transport.NewCA("clients", transport.Validity{})
	must(err)
	issue := func(name string) {
		pair, err := ca.IssueServer([]string{name}, transport.Validity{})
		must(err)
		must(os.WriteFile("cert.pem", pair.CertPEM, 0o600))
		must(os.WriteFile("key.pem", pair.KeyPEM, 0o600))
	}

	var s stored
	issue("old")
	first, err := s.loadTLS("", "cert.pem", "key.pem")
	must(err)
	s.lastTLS.Store(first)

	issue("renewed")
	t.Chdir(t.TempDir())
	wait.For(t, 10*time.Second, "the renewal", func() error {
		next, err := s.loadTLS("", "cert.pem", "key.pem")
		if err == nil && next.config.Certificates[0].Leaf.DNSNames[0] != "renewed" {
			return errors.New("a new configuration has the old certificate")
		}
		return err
	})
	if got := first.certificate().Leaf.DNSNames[0]; got != "renewed" {
		t.Errorf("a client from before the renewal has the %s certificate", got)
	}
}
