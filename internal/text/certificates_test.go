package text

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"reflect"
	"testing"
)

func FuzzCertificates(f *testing.F) {
	public, private, _ := ed25519.GenerateKey(nil)
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, public, private)
	if err != nil {
		f.Fatal(err)
	}
	block := func(kind string, b []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: b}))
	}
	good := block("CERTIFICATE", der)
	damaged := block("CERTIFICATE", der[1:])
	for i, row := range []struct {
		text string
		n    int
		err  error
	}{
		{good + good + "\n", 2, nil},
		{" ", 0, ErrNoCertificate},
		{damaged + good, 1, ErrDamagedCertificate},
		{good + damaged + block("PRIVATE KEY", der), 1, &OtherBlockError{"PRIVATE KEY"}},
		{good + good[:80], 1, &OtherBlockError{}},
	} {
		f.Add([]byte(row.text))
		if all, err := Certificates([]byte(row.text)); len(all) != row.n || !reflect.DeepEqual(err, row.err) {
			f.Errorf("row %d: %d certificates, %#v", i, len(all), err)
		}
	}
	f.Fuzz(func(t *testing.T, blocks []byte) {
		if all, err := Certificates(blocks); len(all) == 0 && err == nil {
			t.Error("neither a certificate nor an error")
		}
	})
}
