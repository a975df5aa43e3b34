package main

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/outfile"
	"github.com/lockstep-kms/lockstep/internal/platform"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/transport"
)

const rsaHelp = "use RSA-2048 instead of P-256, for KMIP appliances"

// certOptions are the flags of the cert commands.
type certOptions struct {
	caDir, outDir string
	hosts         []string
	days          int
}

func (o *certOptions) validity() (transport.Validity, error) {
	if o.days < 0 || o.days > 36525 {
		return transport.Validity{}, cli.UsageErrorf("--days must be between 1 and 36525")
	}
	return transport.Validity{For: time.Duration(o.days) * 24 * time.Hour}, nil
}

func newCertCommand() *cobra.Command {
	return cli.Group("cert", "Issue and renew the cluster's certificates", `Creates the cluster's CA and the
certificates it signs. Nodes rely only on this CA to authenticate other nodes and operators, so do not store its
private key (ca-key.pem) on the nodes. Private key files are created with mode 0600 and are never overwritten.`,
		certCA(), certNode(), certOperator(), certServer(), certRenew())
}

func certCA() *cobra.Command {
	var o certOptions
	var name, before string
	var useRSA bool
	cmd := &cobra.Command{
		Use: "ca", Short: "Create a certificate authority: ca.pem and ca-key.pem", Args: cobra.NoArgs,
		Long: `Creates ca.pem and ca-key.pem. To replace an existing CA, pass its folder with --beside. The command
then also writes both.pem, which contains the old and new CA certificates. Nodes must trust both.pem until you have
renewed every certificate ('lockstep cert renew').`,
		Example: `  lockstep cert ca --out certs
  lockstep cert ca --out new --beside certs`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			v, err := o.validity()
			if err != nil {
				return err
			}
			var old []byte
			if before != "" {
				if old, err = text.ReadPEM(filepath.Join(before, transport.CACertFile)); err != nil {
					return err
				}
			}
			newCA := transport.NewCA
			if useRSA {
				newCA = transport.NewRSACA
			}
			ca, err := newCA(name, v)
			if err != nil {
				return err
			}
			if err := ca.Save(o.outDir); err != nil {
				return err
			}
			printWritten(cmd, filepath.Join(o.outDir, transport.CACertFile),
				filepath.Join(o.outDir, transport.CAKeyFile))
			if before == "" {
				return nil
			}
			both := filepath.Join(o.outDir, "both.pem")
			if err := outfile.Overwrite(both, append(ca.CertPEM(), old...), 0o644); err != nil {
				return err
			}
			printWritten(cmd, both)
			return nil
		},
	}
	cmd.Flags().StringVar(&name, "name", "Lockstep CA", "CA name shown in the certificates")
	cmd.Flags().StringVar(&o.outDir, "out", ".", "folder to write to")
	cmd.Flags().BoolVar(&useRSA, "rsa", false, rsaHelp)
	cmd.Flags().StringVar(&before, "beside", "", "folder of the CA to replace")
	cmd.Flags().IntVar(&o.days, "days", 0, "days until the certificate expires (default ten years)")
	return cmd
}

func certNode() *cobra.Command {
	cmd := certLeaf("node NAME", "Create a node's peer certificate",
		"  lockstep cert node node-0 --host kms0.example.com --host 10.0.0.4 --ca certs --out certs", true,
		func(ca *transport.CA, name string, o *certOptions, v transport.Validity) (*transport.Pair, error) {
			return ca.IssueNode(name, o.hosts, v)
		})
	cmd.Long = `Creates a certificate and a new key for a new node. For a certificate that is about to expire or
has expired, use 'lockstep cert renew', which keeps the key that identifies the node to its peers.`
	return cmd
}

func certOperator() *cobra.Command {
	return certLeaf("operator NAME", "Create an operator's client certificate",
		"  lockstep cert operator alice --ca certs --out .", false,
		func(ca *transport.CA, name string, _ *certOptions, v transport.Validity) (*transport.Pair, error) {
			return ca.IssueOperator(name, v)
		})
}

func certServer() *cobra.Command {
	var useRSA bool
	cmd := certLeaf("server NAME", "Create a node's API certificate, in files named after NAME",
		"  lockstep cert server node-0-api --host kms0.example.com --host 127.0.0.1 --ca certs --out certs", true,
		func(ca *transport.CA, _ string, o *certOptions, v transport.Validity) (*transport.Pair, error) {
			if len(o.hosts) == 0 {
				return nil, cli.UsageErrorf("--host is required: specify the name that clients connect to")
			}
			if useRSA {
				ca = ca.IssuingRSA()
			}
			return ca.IssueServer(o.hosts, v)
		})
	cmd.Flags().BoolVar(&useRSA, "rsa", false, rsaHelp)
	return cmd
}

type issueFunc func(ca *transport.CA, name string, o *certOptions, v transport.Validity) (*transport.Pair, error)

// certLeaf returns a command that issues a certificate signed by the CA, and writes NAME.pem and NAME-key.pem. If the
// parameter hosts is true, the command has a --host flag.
func certLeaf(use, short, example string, hosts bool, make issueFunc) *cobra.Command {
	var o certOptions
	cmd := &cobra.Command{
		Use: use, Short: short, Example: example, Args: cli.Exactly("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !transport.ValidName(args[0]) {
				return cli.UsageErrorf("%q is not a valid name: use 1 to 63 lowercase letters, digits, hyphens or "+
					"dots, beginning and ending with a letter or digit", args[0])
			}
			v, err := o.validity()
			if err != nil {
				return err
			}
			ca, err := loadCA(o.caDir)
			if err != nil {
				return err
			}
			pair, err := make(ca, args[0], &o, v)
			if err != nil {
				return err
			}
			if err := platform.MakeDirs(o.outDir); err != nil {
				return err
			}
			certFile, keyFile := filepath.Join(o.outDir, args[0]+".pem"), filepath.Join(o.outDir, args[0]+"-key.pem")
			if err := pair.Save(certFile, keyFile); err != nil {
				return err
			}
			printWritten(cmd, certFile, keyFile)
			return nil
		},
	}
	f := cmd.Flags()
	f.StringVar(&o.caDir, "ca", ".", "folder with ca.pem and ca-key.pem")
	f.StringVar(&o.outDir, "out", ".", "folder to write to")
	f.IntVar(&o.days, "days", 0, "days until the certificate expires (default 825)")
	if hosts {
		f.StringArrayVar(&o.hosts, "host", nil, "DNS name or IP address to include, repeatable")
	}
	return cmd
}

func printWritten(cmd *cobra.Command, files ...string) {
	for _, f := range files {
		fmt.Fprintln(cmd.OutOrStdout(), "wrote", f)
	}
}

// loadCA reads the CA from the folder of the flag --ca.
func loadCA(dir string) (*transport.CA, error) {
	ca, err := transport.LoadCA(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: set --ca to the folder that has ca.pem and ca-key.pem", err)
	}
	return ca, err
}
