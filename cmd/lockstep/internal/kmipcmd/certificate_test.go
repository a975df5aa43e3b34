package kmipcmd

import (
	"testing"

	"github.com/lockstep-kms/lockstep/transport"
)

func FuzzCertificateFile(f *testing.F) {
	ca, err := transport.NewCA("site", transport.Validity{})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(ca.CertPEM())
	f.Add(ca.Cert.Raw)
	f.Fuzz(func(t *testing.T, raw []byte) {
		if request, err := parseRequest(raw); err == nil && request.CheckSignature() != nil {
			t.Error("a forged request was accepted")
		}
		if cert, err := parseLeaf(raw); err == nil {
			if again, err := parseLeaf(transport.CertPEM(cert)); err != nil || !again.Equal(cert) {
				t.Errorf("cert.pem would hold another certificate (%v)", err)
			}
		}
	})
}
