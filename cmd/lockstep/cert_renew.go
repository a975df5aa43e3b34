package main

import (
	"bytes"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/outfile"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/transport"
)

func certRenew() *cobra.Command {
	var o certOptions
	cmd := &cobra.Command{
		Use: "renew FILE...", Short: "Renew certificates, keeping their names and keys", Args: cobra.MinimumNArgs(1),
		Long: `Replaces each FILE with a new certificate for the same names and key. The command does not need the
certificate's private key, and also renews expired certificates. Copy the renewed files to the nodes, which load them
without a restart. Each FILE is saved as FILE.old and then written in place, so running containers that mount it
get the new certificate too. A file with hard links is replaced instead.

--host adds a DNS name or IP address, such as that of a load balancer, to every renewed certificate.

The certificate of the CA itself is renewed in the same way. Certificates that it has signed stay valid. To
replace the CA and its key, see 'lockstep cert ca --beside'.`,
		Example: `  lockstep cert renew certs/kms1.pem certs/kms1-api.pem --ca ca
  lockstep cert renew certs/kms1-api.pem --host kms.example.com --ca ca
  lockstep cert renew ca/ca.pem --ca ca`,
		RunE: func(cmd *cobra.Command, files []string) error {
			v, err := o.validity()
			if err != nil {
				return err
			}
			ca, err := loadCA(o.caDir)
			if err != nil {
				return err
			}
			renewed := make([][]byte, len(files))
			// Renew all certificates before writing any, so that an error leaves the files unchanged.
			for i, file := range files {
				c, err := renew(cmd.ErrOrStderr(), ca, file, o.hosts, v)
				if err != nil {
					return fmt.Errorf("%s: %w", file, err)
				}
				renewed[i] = transport.CertPEM(c)
			}
			for i, file := range files {
				if err := replaceFile(file, renewed[i]); err != nil {
					return err
				}
				c, err := readCertificate(file)
				if err != nil {
					return err
				}
				fmt.Fprintf(cmd.OutOrStdout(), "wrote %s, valid until %s\n", file, c.NotAfter.UTC().Format(time.DateOnly))
				if len(o.hosts) > 0 {
					fmt.Fprintf(cmd.OutOrStdout(), "  for %s\n", strings.Join(hostsOf(c), ", "))
				}
			}
			return nil
		},
	}
	cmd.Flags().StringVar(&o.caDir, "ca", ".", "folder with ca.pem and ca-key.pem")
	cmd.Flags().IntVar(&o.days, "days", 0, "days until the certificate expires (default 825, or ten years for a CA)")
	cmd.Flags().StringArrayVar(&o.hosts, "host", nil, "DNS name or IP address to add, repeatable")
	return cmd
}

// hostsOf returns the DNS names and IP addresses that a certificate is valid for.
func hostsOf(c *x509.Certificate) []string {
	hosts := slices.Clone(c.DNSNames)
	for _, ip := range c.IPAddresses {
		hosts = append(hosts, ip.String())
	}
	return hosts
}

func renew(warnings io.Writer, ca *transport.CA, file string, hosts []string, v transport.Validity) (
	*x509.Certificate, error) {
	old, err := readCertificate(file)
	if err != nil {
		return nil, err
	}
	if len(hosts) > 0 && (old.IsCA || !slices.Contains(old.ExtKeyUsage, x509.ExtKeyUsageServerAuth)) {
		return nil, errors.New("--host applies only to server certificates")
	}
	if err := transport.AddHosts(old, hosts); err != nil {
		return nil, err
	}
	c, err := ca.Renew(old, v)
	if err == nil && !old.IsCA && !bytes.Equal(old.AuthorityKeyId, c.AuthorityKeyId) {
		fmt.Fprintf(warnings, "Warning: %s was issued by another CA.\nNodes and clients that trust only that CA "+
			"will reject the new certificate.\nIf this is a mistake, renew it again with the right --ca.\n", file)
	}
	return c, err
}

// readCertificate returns the first certificate in a file, which is the leaf. It rejects a file that also contains a
// private key. Renewal replaces the whole file, so the key would survive only in FILE.old.
func readCertificate(file string) (*x509.Certificate, error) {
	content, err := text.ReadPEM(file)
	if err != nil {
		return nil, err
	}
	all, err := text.Certificates(content)
	other, ok := errors.AsType[*text.OtherBlockError](err)
	switch {
	case ok && other.Type != "" && !bytes.Contains(content, []byte("CERTIFICATE-----")):
		return nil, fmt.Errorf("the file contains a %s but no certificate: specify the certificate file instead",
			other.Type)
	case ok && other.Type != "":
		return nil, fmt.Errorf("the file also contains a %s: renew a copy that contains only the certificate",
			other.Type)
	case errors.Is(err, text.ErrDamagedCertificate) && (len(all) == 0 || all[0].IsCA): // The leaf is the damaged one.
		return nil, fmt.Errorf("it %w", err)
	case len(all) == 0:
		return nil, errors.New("the file contains no certificate")
	}
	return all[0], nil
}

// replaceFile saves a file's content in FILE.old, and then writes in place, because containers mount single files.
func replaceFile(file string, content []byte) error {
	old, err := text.ReadFile(file, text.MaxFileBytes)
	if err != nil {
		return err
	}
	if err := outfile.Replace(file+".old", old, 0o644); err != nil {
		return err
	}
	if err := outfile.Overwrite(file, content, 0o644); err != nil {
		return fmt.Errorf("%w; the previous certificate is saved in %s.old", err, file)
	}
	return nil
}
