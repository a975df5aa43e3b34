package kmipcmd

import (
	"context"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/platform"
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
	csrFile, certFile string

	request *x509.CertificateRequest // from --csr
	given   *x509.Certificate        // from --cert

	address     string // where the node that responded serves KMIP
	fingerprint [32]byte
	bundle      []byte // the content of ca-bundle.pem; nil with --cert
	written     []string
	labels      []any // the label and path of each file
}

func (a commands) newIssuer(cmd *cobra.Command, name, certificate *string) *issuer {
	i := &issuer{App: a.App, name: name, certificate: certificate}
	cmd.Flags().StringVar(&i.dir, "out", "", "folder for the client's files")
	cmd.Flags().IntVar(&i.days, "days", 3650, "how long the certificate is valid")
	cmd.Flags().StringVar(&i.csrFile, "csr", "", "file with the KMIP client's certificate signing request")
	cmd.Flags().StringVar(&i.certFile, "cert", "", "file with an existing certificate to register")
	cmd.MarkFlagsMutuallyExclusive("cert", "csr")
	cmd.MarkFlagsMutuallyExclusive("cert", "days")
	_ = cmd.MarkFlagRequired("out") // The flag exists.
	return i
}

func (i *issuer) path(file string) string { return filepath.Join(i.dir, file) }

func (i *issuer) fill(args []string) error {
	*i.name = args[0]
	if i.days < 1 || i.days > 3650 {
		return cli.UsageErrorf("--days must be between 1 and 3650")
	}
	files := []string{"cert.pem", "ca.pem"}
	if i.certFile == "" && i.csrFile == "" {
		files = append([]string{"key.pem", "client.pem"}, files...)
	}
	for _, file := range files {
		if _, err := os.Lstat(i.path(file)); err == nil {
			return fmt.Errorf("%s exists, and may be in use: specify a new folder with --out", i.path(file))
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return i.readInput()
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
			return nil, err
		case err != nil:
			err = fmt.Errorf("%w; the certificate may have been registered anyway, so the files in %s are kept. They "+
				"are valid if 'lockstep kmip client list' shows the certificate %x", err, i.dir, i.fingerprint[:6])
		case i.address == "":
			i.Warn("this node does not serve KMIP yet: set kmip_listen, usually to :5696")
		}
		i.replaceBundle()
		if err == nil && entry.Suspended {
			i.Warn(fmt.Sprintf("Warning: %s is suspended, so no certificate works until you run "+
				"'lockstep access resume user/%[1]s'.", entry.Name))
		}
		return entry, err
	}
}

// isUnregistered checks a refusal, which may have been that of a retry after an attempt that succeeded.
func (i *issuer) isUnregistered(ctx context.Context, c *client.Client) bool {
	all, err := c.ListKMIPClients(ctx)
	isOurs := func(e kms.KMIPCertificateEntry) bool { return e.SHA256 == fmt.Sprintf("%x", i.fingerprint) }
	return err == nil && !slices.ContainsFunc(all.Clients, func(e kms.KMIPClientEntry) bool {
		return strings.EqualFold(e.Name, *i.name) && slices.ContainsFunc(e.Certificates, isOurs)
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
	if err := i.checkGiven(string(ca) + "\n" + all.Server.Chain); err != nil {
		return err
	}
	caller, err := c.GetCallerIdentity(ctx)
	if err != nil {
		return err
	}
	cert, signer, key, err := i.newCertificate(caller.Account)
	if err != nil {
		return err
	}
	defer clear(key)
	certPEM := transport.CertPEM(cert)
	*i.certificate, i.fingerprint = string(certPEM), sha256.Sum256(cert.Raw)
	files := []file{{"SERVER'S CA", "ca.pem", ca, 0o644}, {"CERTIFICATE", "cert.pem", certPEM, 0o644}}
	if key != nil {
		both := slices.Concat(certPEM, key)
		defer clear(both)
		files = append(files, file{"PRIVATE KEY", "key.pem", key, 0o600},
			file{"BOTH IN ONE", "client.pem", both, 0o600})
	}
	if signer != nil {
		i.bundle = slices.Concat(ca, transport.CertPEM(signer))
	}
	return i.write(files)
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
		return nil, fmt.Errorf("cannot write ca.pem without the CA that issued the node's certificate: add that CA "+
			"to the --cacert file (%w)", err)
	}
	return transport.CertPEM(paths[0][len(paths[0])-1]), nil
}

type file struct {
	label, name string
	content     []byte
	mode        fs.FileMode
}

func (i *issuer) write(files []file) error {
	if _, err := os.Stat(i.dir); err != nil {
		if err := platform.MakeDirs(i.dir); err != nil {
			return err
		}
		i.written = append(i.written, i.dir)
	}
	for _, f := range files { // No file is replaced, so of two commands with one folder only one goes on.
		if err := transport.WriteNew(i.path(f.name), f.content, f.mode); err != nil {
			return err
		}
		i.written, i.labels = append(i.written, i.path(f.name)), append(i.labels, f.label, i.path(f.name))
	}
	return nil
}

// replaceBundle writes ca-bundle.pem, which is public. Scripts that rotate only the other files leave an old one in the
// folder. That may be in use, so it is replaced only after a request that was not refused.
func (i *issuer) replaceBundle() {
	if i.bundle == nil {
		return
	}
	path := i.path("ca-bundle.pem")
	next := fmt.Sprintf("%s.%x", path, i.fingerprint[:6])
	err := transport.WriteNew(next, i.bundle, 0o644)
	if err == nil {
		err = os.Rename(next, path) // A link is not followed, because it may lead to the system's CAs.
	}
	if err != nil {
		_ = os.Remove(next) // It may not exist.
		i.Warn("Warning: the CA file for TrueNAS was not written: " + cli.OneLine(err))
		return
	}
	_ = platform.SyncDir(i.dir) // A folder that may be written but not read cannot be synced.
	i.labels = append(i.labels, "CA FOR TRUENAS", path)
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
	cli.NonZeroPairs(w, "ONE OF THE NODES", i.address)
	cli.Pairs(w, i.labels...)
	if len(c.Certificates) > 1 {
		fmt.Fprintf(w, "\nOnce the client has fetched its key with the new files:\n"+
			"  lockstep kmip client revoke %s --keep %x\n", c.Name, i.fingerprint[:6])
	}
}
