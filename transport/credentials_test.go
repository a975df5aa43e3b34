package transport

import (
	"encoding/pem"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestLoadPairNamesTheMistake(t *testing.T) {
	ca, err := NewCA("test", Validity{})
	if err != nil {
		t.Fatal(err)
	}
	own, err := ca.IssueNode("a", nil, Validity{})
	if err != nil {
		t.Fatal(err)
	}
	pkcs8 := pem.EncodeToMemory(&pem.Block{Type: "ENCRYPTED PRIVATE KEY"})
	legacy := pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY",
		Headers: map[string]string{"Proc-Type": "4,ENCRYPTED"}})

	for want, pairs := range map[string][]Pair{
		"wrong order":    {{slices.Concat(ca.CertPEM(), own.CertPEM), own.KeyPEM}},
		"passphrase":     {{own.CertPEM, pkcs8}, {own.CertPEM, legacy}},
		"does not match": {{slices.Concat(ca.CertPEM(), ca.CertPEM()), own.KeyPEM}},
	} {
		for _, p := range pairs {
			cert, key := filepath.Join(t.TempDir(), "cert"), filepath.Join(t.TempDir(), "key")
			if err := p.Save(cert, key); err != nil {
				t.Fatal(err)
			}

			if _, err := LoadPair(cert, key); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		}
	}
}
