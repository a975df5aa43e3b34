package text

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"encoding/pem"
	"errors"
)

// The errors of Certificates complete a sentence about the text.
var (
	ErrNoCertificate      = errors.New("holds no certificate")
	ErrDamagedCertificate = errors.New("holds a certificate that cannot be read")
)

// OtherBlockError says that a text has something other than certificates.
type OtherBlockError struct {
	Type string // of the PEM block; "" for text after the last block
}

// Error implements error.
func (*OtherBlockError) Error() string { return "must be PEM certificates and nothing else" }

// Certificates returns every certificate that can be read from PEM blocks. The error is nil only if there is at least
// one, and nothing else. It reports other blocks before damaged certificates, because one may be a private key.
func Certificates(blocks []byte) (all []*x509.Certificate, _ error) {
	var other, damaged error
	block, rest := pem.Decode(blocks)
	for ; block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" {
			other = cmp.Or[error](other, &OtherBlockError{block.Type})
		} else if c, err := x509.ParseCertificate(block.Bytes); err != nil {
			damaged = ErrDamagedCertificate
		} else {
			all = append(all, c)
		}
	}
	if other == nil && len(bytes.TrimSpace(rest)) > 0 {
		other = &OtherBlockError{}
	}
	if len(all) == 0 {
		return nil, cmp.Or(other, damaged, ErrNoCertificate)
	}
	return all, cmp.Or(other, damaged)
}
