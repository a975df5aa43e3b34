package kmipcmd

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/fips140"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/internal/text"
)

// readInput reads the file of --csr or --cert, if there is one.
func (i *issuer) readInput() error {
	name := cmp.Or(i.csrFile, i.certFile)
	if name == "" {
		return nil
	}
	raw, err := i.ReadInput(name)
	if err != nil {
		return err
	}
	defer clear(raw) // The file may also hold the private key.
	if i.csrFile != "" {
		i.request, err = parseRequest(raw)
	} else {
		i.given, err = parseLeaf(raw)
	}
	if err != nil {
		return fmt.Errorf("%s %w", name, err)
	}
	return nil
}

// toDER joins the PEM blocks whose type ends in kind. It returns DER unchanged.
func toDER(raw []byte, kind string) (der []byte, _ error) {
	if len(raw) > 1 && raw[0] == 0x30 && raw[1] > 0x80 { // a long ASN.1 sequence, which is not valid UTF-8
		return slices.Clone(raw), nil
	}
	rest, err := text.StrictPEM(raw)
	for block, rest := pem.Decode(rest); block != nil; block, rest = pem.Decode(rest) {
		if strings.HasSuffix(block.Type, kind) {
			der = append(der, block.Bytes...)
		}
		clear(block.Bytes)
	}
	if err == nil && der == nil {
		err = fmt.Errorf("has no %s: --csr takes a signing request, and --cert takes a "+
			"certificate", strings.ToLower(kind))
	}
	return der, err
}

func parseRequest(raw []byte) (*x509.CertificateRequest, error) {
	der, err := toDER(raw, "CERTIFICATE REQUEST")
	if err != nil {
		return nil, err
	}
	request, err := x509.ParseCertificateRequest(der)
	if err == nil && fips140.Enforced() &&
		(request.SignatureAlgorithm == x509.SHA1WithRSA || request.SignatureAlgorithm == x509.ECDSAWithSHA1) {
		return nil, errors.New("is signed with SHA-1, which GODEBUG=fips140=only forbids: export it with SHA-256")
	}
	if err != nil || request.CheckSignature() != nil {
		return nil, errors.New("is not a single signing request with a valid signature: export it again")
	}
	return request, checkKey(request.PublicKey)
}

// parseLeaf returns the client's certificate from a file that may also have its chain, in any order.
func parseLeaf(raw []byte) (*x509.Certificate, error) {
	der, err := toDER(raw, "CERTIFICATE")
	if err != nil {
		return nil, err
	}
	all, err := x509.ParseCertificates(der)
	if err != nil {
		return nil, fmt.Errorf("is not a certificate in PEM or DER: %w", err)
	}
	if len(all) > 1 {
		all = slices.DeleteFunc(all, func(c *x509.Certificate) bool { return c.IsCA })
	}
	if len(all) != 1 {
		return nil, errors.New("has several certificates: specify only the client certificate")
	}
	return all[0], checkKey(all[0].PublicKey)
}

// checkGiven refuses a --cert that is among the server's certificates. Any other CA only gets a warning, because
// 'openssl req -x509' marks a client's own certificate as a CA.
func (i *issuer) checkGiven(serverPEM string) error {
	if i.given == nil {
		return nil
	}
	server, err := text.Certificates([]byte(serverPEM))
	if slices.ContainsFunc(server, i.given.Equal) {
		return fmt.Errorf("%s is the cluster's own CA or certificate: --cert must be the client certificate",
			i.certFile)
	}
	if i.given.IsCA {
		i.Warn("Warning: this is a CA certificate. The client must present this exact certificate, not one that " +
			"the CA has issued.")
	}
	return err
}

func checkKey(public any) error {
	r, isRSA := public.(*rsa.PublicKey)
	e, isECDSA := public.(*ecdsa.PublicKey)
	_, isEd25519 := public.(ed25519.PublicKey)
	if isRSA && r.N.BitLen() >= 2048 && r.N.BitLen() <= 8192 || isECDSA && e.Params().BitSize >= 256 || isEd25519 {
		return nil
	}
	return errors.New("has an unsupported key: use RSA with 2048 to 8192 bits, P-256, P-384, P-521 or Ed25519")
}

// newCertificate returns the client's certificate and, if they are made here, its signer and its key in PEM.
//
// TrueNAS must trust the signer, so the signer must be unable to vouch for a server. It is the certificate itself, or
// for a signing request a CA whose key is never saved. Both are limited to client authentication.
func (i *issuer) newCertificate(account string) (cert, signer *x509.Certificate, keyPEM []byte, _ error) {
	if i.given != nil {
		return i.given, nil, nil, nil
	}
	key, err := rsa.GenerateKey(rand.Reader, 2048) // Some appliances import no other kind.
	if err != nil {
		return nil, nil, nil, err
	}
	sign := func(template, parent *x509.Certificate, public any) (*x509.Certificate, error) {
		der, err := x509.CreateCertificate(rand.Reader, template, parent, public, key)
		if err != nil {
			return nil, err
		}
		return x509.ParseCertificate(der)
	}
	leaf := &x509.Certificate{Subject: pkix.Name{CommonName: *i.name, Organization: []string{account}},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(0, 0, i.days), BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
	if i.request != nil { // Only its public key is used, so it cannot ask for a name or a purpose.
		ca := *leaf
		ca.Subject = pkix.Name{CommonName: "Lockstep KMIP client issuer"}
		ca.IsCA, ca.MaxPathLenZero, ca.KeyUsage = true, true, x509.KeyUsageCertSign
		if signer, err = sign(&ca, &ca, key.Public()); err == nil {
			cert, err = sign(leaf, signer, i.request.PublicKey)
		}
		return cert, signer, nil, err
	}
	if cert, err = sign(leaf, leaf, key.Public()); err != nil {
		return nil, nil, nil, err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	defer clear(private)
	return cert, cert, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}), err
}
