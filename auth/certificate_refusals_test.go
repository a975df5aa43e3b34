package auth

import (
	"crypto/x509"
	"errors"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

func TestClientChainHasABoundedLength(t *testing.T) {
	var long []*x509.Certificate
	for i := range maxChain + 1 {
		long = append(long, &x509.Certificate{RawSubject: []byte{byte(i)}})
	}
	for _, certs := range [][]*x509.Certificate{long, nil} {
		if _, err := VerifyClient(certs, x509.NewCertPool(), time.Now()); !errors.Is(err, errChain) {
			t.Errorf("%d certificates: got %v", len(certs), err)
		}
	}
}

func TestSubjectMustHaveEveryPartOfItsPattern(t *testing.T) {
	for subject, want := range map[string]bool{
		"web-1.prod.eu.example": true,
		"web-1.test.eu.example": false,
		"web-1.prod.example":    false,
	} {
		if wildcardMatch("web-*.prod.*.example", subject) != want {
			t.Errorf("%s: want %v", subject, want)
		}
	}
}

func TestKMIPNeedsACertificate(t *testing.T) {
	p, err := authenticateKMIP(nil, &Request{KMIP: true}, time.Now())
	if p != nil || kms.CodeOf(err) != kms.CodeUnauthenticated {
		t.Errorf("got %v, %v", p, err)
	}
}
