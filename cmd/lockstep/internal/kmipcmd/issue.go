package kmipcmd

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/outfile"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/transport"
)

// issuer makes a client's key and certificate, and writes its files.
type issuer struct {
	*cli.App
	name, certificate *string // the fields of the request
	dir               string
	days              int

	address     string // where the node that responded serves KMIP
	fingerprint [32]byte
	written     []string
}

func (a commands) newIssuer(cmd *cobra.Command, name, certificate *string) *issuer {
	i := &issuer{App: a.App, name: name, certificate: certificate}
	cmd.Flags().StringVar(&i.dir, "out", "", "folder for the client's files")
	cmd.Flags().IntVar(&i.days, "days", 730, "how long the certificate is valid")
	_ = cmd.MarkFlagRequired("out") // The flag exists.
	return i
}

func (i *issuer) path(file string) string { return filepath.Join(i.dir, file) }

func (i *issuer) fill(args []string) error {
	*i.name = args[0]
	if i.days < 1 || i.days > 3650 {
		return cli.UsageErrorf("--days is between 1 and 3650")
	}
	for _, file := range []string{"key.pem", "cert.pem", "client.pem", "ca.pem"} {
		if _, err := os.Lstat(i.path(file)); err == nil {
			return fmt.Errorf("%s exists, and may be in use: give --out a new folder", i.path(file))
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// issuing wraps the call that registers a certificate. The files are written first, so that the cluster never has a
// certificate whose key was not saved.
func issuing[R any](i *issuer, register cli.Method[R, kms.KMIPClientEntry]) cli.Method[R, kms.KMIPClientEntry] {
	return func(c *client.Client, ctx context.Context, r *R, opts ...client.Option) (*kms.KMIPClientEntry, error) {
		if err := i.prepare(ctx, c); err != nil {
			i.discard()
			return nil, err
		}
		entry, err := register(c, ctx, r, opts...)
		switch {
		case kms.IsRefusal(err) && i.isUnregistered(ctx, c):
			i.discard()
		case err != nil:
			err = fmt.Errorf("%w; the files in %s are kept, and are valid if 'lockstep kmip client list' shows "+
				"the certificate %x", err, i.dir, i.fingerprint[:6])
		case i.address == "":
			i.Remark("this node does not serve KMIP yet: set kmip_listen, usually to :5696")
		}
		return entry, err
	}
}

// isUnregistered checks a refusal, which may have been that of a retry after an attempt that succeeded.
func (i *issuer) isUnregistered(ctx context.Context, c *client.Client) bool {
	all, err := c.ListKMIPClients(ctx)
	isOurs := func(e kms.KMIPCertificateEntry) bool { return e.SHA256 == fmt.Sprintf("%x", i.fingerprint) }
	return err == nil && !slices.ContainsFunc(all.Clients, func(e kms.KMIPClientEntry) bool {
		return slices.ContainsFunc(e.Certificates, isOurs)
	})
}

func (i *issuer) prepare(ctx context.Context, c *client.Client) error {
	all, err := c.ListKMIPClients(ctx)
	if err != nil {
		return err
	}
	i.address = all.Server.Address
	cfg, err := i.ClientConfig()
	if err != nil {
		return err
	}
	ca, err := authority(all.Server, cfg.TLS.RootCAs)
	if err != nil {
		return err
	}
	caller, err := c.GetCallerIdentity(ctx)
	if err != nil {
		return err
	}
	pair, err := i.newPair(caller.Account)
	if err != nil {
		return err
	}
	*i.certificate = string(pair.CertPEM)
	return i.write(pair, ca)
}

// authority returns the content of ca.pem. Without kmip_tls, that is the one among the command's own roots which
// vouches for the node. The others are left out, because several products do not check the server's name.
func authority(s kms.KMIPServer, roots *x509.CertPool) ([]byte, error) {
	if s.CA != "" {
		return []byte(s.CA), nil
	}
	chain, err := text.Certificates([]byte(s.Chain))
	if err != nil || len(chain) == 0 {
		return nil, errors.New("the node has no certificate for KMIP: start 'lockstep dev' with --kmip")
	}
	between := x509.NewCertPool()
	between.AppendCertsFromPEM([]byte(s.Chain))
	paths, err := chain[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: between})
	if err != nil {
		return nil, fmt.Errorf("the CA of the node's own certificate is needed for ca.pem: add it to the file "+
			"of --cacert (%w)", err)
	}
	return transport.CertPEM(paths[0][len(paths[0])-1]), nil
}

// newPair makes a self-signed certificate. Its key is RSA, because some appliances import no other kind.
func (i *issuer) newPair(account string) (*transport.Pair, error) {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{Subject: pkix.Name{CommonName: *i.name, Organization: []string{account}},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(0, 0, i.days), BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, err
	}
	i.fingerprint = sha256.Sum256(cert)
	private, err := x509.MarshalPKCS8PrivateKey(key)
	return &transport.Pair{CertPEM: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}),
		KeyPEM: pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})}, err
}

func (i *issuer) write(pair *transport.Pair, ca []byte) error {
	if _, err := os.Stat(i.dir); err != nil {
		if err := os.MkdirAll(i.dir, 0o700); err != nil {
			return err
		}
		i.written = append(i.written, i.dir)
	}
	// Save replaces no file, so of two commands with one folder only one goes on.
	if err := pair.Save(i.path("cert.pem"), i.path("key.pem")); err != nil {
		return err
	}
	i.written = append(i.written, i.path("key.pem"), i.path("cert.pem"), i.path("client.pem"), i.path("ca.pem"))
	if err := outfile.Replace(i.path("client.pem"), slices.Concat(pair.CertPEM, pair.KeyPEM), 0o600); err != nil {
		return err
	}
	return outfile.Replace(i.path("ca.pem"), ca, 0o644)
}

// discard removes the files of a certificate that was not registered, so that the command can be repeated.
func (i *issuer) discard() {
	for _, name := range slices.Backward(i.written) {
		_ = os.Remove(name) // What stays opens nothing.
	}
}

func (i *issuer) print(w io.Writer, c *kms.KMIPClientEntry) {
	printClients(w, *c)
	fmt.Fprintln(w)
	cli.NonZeroPairs(w, "ONE OF THE NODES", i.address,
		"SERVER'S CA", i.path("ca.pem"), "CERTIFICATE", i.path("cert.pem"),
		"PRIVATE KEY", i.path("key.pem"), "BOTH IN ONE", i.path("client.pem"))
	if len(c.Certificates) > 1 {
		fmt.Fprintf(w, "\nOnce the client has fetched its key with the new files:\n"+
			"  lockstep kmip client revoke %s --keep %x\n", c.Name, i.fingerprint[:6])
	}
}
