package server

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/transport"
)

func overwrite(t *testing.T, file string, parts ...[]byte) {
	t.Helper()
	if err := os.WriteFile(file, slices.Concat(parts...), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestOnlyCAsInUseExpire(t *testing.T) {
	ca, cfg := nodeFiles(t)
	other := func(left time.Duration) *transport.CA { // It has the same name as the node's CA.
		c, err := transport.NewCA("test", transport.Validity{From: time.Now().Add(left - 10*day), For: 10 * day})
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	expired, soon := other(-day), other(day)
	beforeRenewal, err := ca.Renew(ca.Cert, transport.Validity{For: day})
	if err != nil {
		t.Fatal(err)
	}

	cfg.APITLS.CAFile = filepath.Join(t.TempDir(), "clients.pem")
	overwrite(t, cfg.PeerTLS.CAFile, expired.CertPEM(), soon.CertPEM(), transport.CertPEM(beforeRenewal), ca.CertPEM())
	for name, tt := range map[string]struct {
		clients []byte
		want    *transport.CA
	}{
		"an expired root":        {slices.Concat(expired.CertPEM(), ca.CertPEM()), ca},
		"a renewed root":         {slices.Concat(transport.CertPEM(beforeRenewal), ca.CertPEM()), ca},
		"clients may use either": {slices.Concat(soon.CertPEM(), ca.CertPEM()), soon},
		"no valid root":          {expired.CertPEM(), expired},
	} {
		overwrite(t, cfg.APITLS.CAFile, tt.clients)
		f, err := readFiles(cfg)
		if err != nil {
			t.Fatal(err)
		}

		got := map[string]time.Time{}
		for _, c := range f.expiries() {
			got[c.Name] = c.NotAfter
		}
		if !got["peer_ca"].Equal(ca.Cert.NotAfter) || !got["api_ca"].Equal(tt.want.Cert.NotAfter) {
			t.Errorf("%s: got %v, want peer_ca %s and api_ca %s", name, got, ca.Cert.NotAfter, tt.want.Cert.NotAfter)
		}
	}
}

func TestCheckNamesAReversedChain(t *testing.T) {
	ca, cfg := nodeFiles(t)
	leaf, err := os.ReadFile(cfg.APITLS.CertFile)
	if err != nil {
		t.Fatal(err)
	}
	overwrite(t, cfg.APITLS.CertFile, ca.CertPEM(), leaf)

	if _, err := Check(cfg); err == nil || !strings.Contains(err.Error(), "wrong order") {
		t.Errorf("got %v, want the wrong order", err)
	}
}

// Check sends no request.
func TestCheckWarnsOfAnIgnoredAWSProfile(t *testing.T) {
	_, cfg := nodeFiles(t)
	file := filepath.Join(t.TempDir(), "config")
	overwrite(t, file, []byte("[default]\nendpoint_url = https://store.invalid\n"))
	t.Setenv("AWS_CONFIG_FILE", file)
	for _, name := range []string{"AWS_PROFILE", "AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL_KMS"} {
		t.Setenv(name, "")
	}
	cfg.Backup.To = "s3://backups"
	cfg.AutoUnseal = "aws-kms:alias/lockstep"

	got, err := Check(cfg)
	for _, want := range []string{"AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL_KMS"} {
		if err != nil || !strings.Contains(fmt.Sprint(got), want) {
			t.Errorf("got %q and %v, want a warning with %s", got, err, want)
		}
	}
}
