package main

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/api/kmip/ttlv"
	"github.com/lockstep-kms/lockstep/transport"
)

func (n kmipNode) check(errs ...error) {
	n.t.Helper()
	if err := errors.Join(errs...); err != nil {
		n.t.Fatal(err)
	}
}

func (n kmipNode) file(name string, parts ...[]byte) string {
	n.check(transport.WriteNew(n.dir+name, slices.Concat(parts...), 0o600))
	return n.dir + name
}

// addKey completes a folder with the key that the product has kept.
func (n kmipNode) addKey(folder string, key []byte) {
	cert, err := os.ReadFile(n.dir + folder + "/cert.pem")
	n.check(err)
	n.file(folder+"/key.pem", key)
	n.file(folder+"/client.pem", cert, key)
}

func TestKMIPCertificatesFromElsewhere(t *testing.T) {
	n := newKMIPNode(t)
	site, err := transport.NewCA("site", transport.Validity{})
	n.check(err)
	pair, err := site.IssueNode("node-0", []string{"127.0.0.1"}, transport.Validity{})
	n.check(err)
	own, err := pair.TLS()
	n.check(err)
	chain := n.file("chain.pem", site.CertPEM(), pair.KeyPEM, pair.CertPEM)
	n.gets(0, "kmip client create nas --scope s --cert "+chain+" --out "+n.dir+"given", "")
	n.addKey("given", pair.KeyPEM)
	id := ttlv.UniqueIdentifier.Text(n.register("given"))

	// The request asks for all that a node's certificate has.
	greedy := &x509.CertificateRequest{Subject: own.Leaf.Subject, ExtraExtensions: own.Leaf.Extensions}
	csr, err := x509.CreateCertificateRequest(rand.Reader, greedy, own.PrivateKey)
	n.check(err)
	small, err := rsa.GenerateKey(rand.Reader, 1024)
	n.check(err)
	weak, err := x509.CreateCertificateRequest(rand.Reader, greedy, small)
	n.check(err)
	renew := "kmip client renew nas --out " + n.dir
	n.gets(1, renew+"signed --csr "+chain, "no certificate request")
	n.gets(1, renew+"signed --csr "+n.file("weak", weak), "unsupported key")
	n.gets(1, renew+"signed --csr "+n.file("forged", csr[:len(csr)-1], []byte{^csr[len(csr)-1]}), "signature")
	n.gets(1, renew+"signed --cert "+n.file("two", pair.CertPEM, pair.CertPEM), "several")
	csr = pem.EncodeToMemory(&pem.Block{Type: "NEW CERTIFICATE REQUEST", Bytes: csr})
	n.gets(0, renew+"signed --csr "+n.file("csr", csr), "")
	n.addKey("signed", pair.KeyPEM)
	n.gets(0, renew+"made", "")
	n.gets(1, renew+"ca --cert "+n.dir+"made/ca.pem", "own CA")
	n.gets(0, renew+"ca --cert "+n.file("self-signed", site.CertPEM()), "is a CA certificate")
	n.file("key.pem", pair.KeyPEM)
	n.gets(1, renew, "key.pem exists")
	n.gets(0, renew+" --csr "+n.dir+"csr", "")

	for _, folder := range []string{"signed", "made"} {
		n.send(folder, true, kmipGet, id)
		both := n.dir + folder + "/client.pem"
		c, err := tls.LoadX509KeyPair(both, both)
		n.check(err)
		verifies := func(file string, usage x509.ExtKeyUsage) bool {
			roots, err := transport.LoadPool(n.dir + folder + "/" + file)
			n.check(err)
			_, err = c.Leaf.Verify(x509.VerifyOptions{Roots: roots, KeyUsages: []x509.ExtKeyUsage{usage}})
			return err == nil
		}
		if !verifies("ca-bundle.pem", x509.ExtKeyUsageClientAuth) {
			t.Errorf("%s: TrueNAS would refuse the certificate", folder)
		}
		if verifies("ca-bundle.pem", x509.ExtKeyUsageServerAuth) || c.Leaf.IsCA {
			t.Errorf("%s: the client's key can impersonate the server", folder)
		}
		if _, err := transport.IdentityOf(c.Leaf); err == nil || verifies("ca.pem", x509.ExtKeyUsageAny) {
			t.Errorf("%s: the certificate has the name or the issuer of a node or an operator", folder)
		}
	}
}

func TestKMIPLockoutIsReported(t *testing.T) {
	n := newKMIPNode(t)
	n.gets(0, "kmip client create shop --scope s --out "+n.dir+"old", "")
	id := ttlv.UniqueIdentifier.Text(n.register("old"))
	_, revoke, _ := strings.Cut(n.does("kmip client renew shop --out "+n.dir+"new"), " lockstep ")
	n.does(revoke)
	n.send("old", false, kmipGet, id)
	n.gets(0, "kmip client list", "shop was refused")
	n.gets(0, "kmip client list --usage", "revoked")
	n.gets(0, "audit search -o json --principal shop", "of KMIP client shop was revoked")

	n.gets(0, "kmip client renew shop --cert "+n.dir+"old/cert.pem --out "+n.dir+"again", "")
	n.send("old", true, kmipGet, id)
	n.send("new", true, kmipGet, id)
	for _, line := range []string{revoke, "kmip client list"} {
		code, _, said := lockstep(t, n.env, n.input, strings.Fields(line)...)
		if code != 0 || strings.Contains(said, "Warning") || strings.Contains(said, "refused") {
			t.Errorf("%s: status %d: %s", line, code, said)
		}
	}
	n.gets(0, "kmip create photos --scope typo", "no client has the scope typo")
	n.gets(1, "kmip revoke 1", "IMPORTED ID")
	n.does("access suspend shop --yes")
	n.gets(0, "kmip client list", "suspended")
	n.gets(0, "kmip client renew shop --out "+n.dir+"later", "access resume user/shop")
	n.does("access resume user/shop")
	n.send("later", true, kmipGet, id)
}

func TestKMIPServerCertificateWithRSA(t *testing.T) {
	t.Parallel()
	p, dir := person{t: t}, t.TempDir()
	p.gets(0, "cert ca --rsa --out "+dir, "")
	p.gets(0, "cert server kmip --rsa --host kms.example.com --ca "+dir+" --out "+dir, "")
	c, err := transport.LoadPair(dir+"/kmip.pem", dir+"/kmip-key.pem")
	if err != nil || c.Leaf.PublicKeyAlgorithm != x509.RSA || c.Leaf.SignatureAlgorithm != x509.SHA256WithRSA {
		t.Errorf("the key or the signature is not RSA (%v)", err)
	}
}

func TestKMIPCertificatesLastTenYears(t *testing.T) {
	n := newKMIPNode(t)
	n.does("kmip client create nas --scope s --out " + n.dir + "nas")
	cert, err := readCertificate(n.dir + "nas/cert.pem")
	n.check(err)
	if days := cert.NotAfter.Sub(cert.NotBefore).Hours() / 24; days < 3649 {
		t.Errorf("the certificate lasts %.0f days", days)
	}
}
