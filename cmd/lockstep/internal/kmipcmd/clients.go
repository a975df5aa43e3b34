package kmipcmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

const filesHelp = `

The command writes ca.pem (to verify the nodes), cert.pem, key.pem and
client.pem (the certificate and key combined) to DIR. The private key is
generated locally and never leaves this machine. With --csr or --cert, the KMIP
client uses its own private key instead. These files are never overwritten.
Without --cert, the command also writes or replaces ca-bundle.pem, which holds
the public CA certificates for TrueNAS.

The command also needs the permission kmip:ListClients.`

func (a commands) create() *cobra.Command {
	r := &kms.CreateKMIPClientRequest{}
	cmd := &cobra.Command{Use: "create NAME", Short: "Create a client, and write its certificate",
		Long: `Creates a KMIP client, which is a user that may store, fetch and destroy the
objects of one scope. A scope is a named set of objects. Give each system its
own scope, but use one scope for all members of a database cluster.` + filesHelp,
		Example: "  lockstep kmip client create orders-db --scope orders --out orders-db"}
	cmd.Flags().StringVar(&r.Scope, "scope", "", "name of the set of objects that the client can access")
	_ = cmd.MarkFlagRequired("scope") // The flag exists.
	i := a.newIssuer(cmd, &r.Name, &r.Certificate)
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpCreateKMIPClient,
		issuing(i, (*client.Client).CreateKMIPClient)), r, i.fill, i.print)
}

func (a commands) renew() *cobra.Command {
	r := &kms.RenewKMIPClientRequest{}
	cmd := &cobra.Command{Use: "renew NAME", Short: "Write a new key and certificate for a client",
		Long: `Adds a certificate to a client. Until you revoke the earlier certificates, they
remain valid and the nodes warn about their expiry.` + filesHelp,
		Example: "  lockstep kmip client renew orders-db --out orders-db-new"}
	i := a.newIssuer(cmd, &r.Name, &r.Certificate)
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpRenewKMIPClient,
		issuing(i, (*client.Client).RenewKMIPClient)), r, i.fill, i.print)
}

func (a commands) revoke() *cobra.Command {
	r := &kms.RevokeKMIPClientRequest{}
	cmd := &cobra.Command{Use: "revoke NAME", Short: "Revoke a client's certificates",
		Long: `Revokes a client's certificates. The revocation also applies to connections that
are already open. To leave one certificate valid, specify it with --keep. On a
terminal, the command warns you if there is no record that the client has used
that certificate. In a script, it prints a caution without checking.`,
		Example: "  lockstep kmip client revoke orders-db --keep 3f9a1c07be52\n" +
			"  lockstep kmip client revoke orders-db"}
	cmd.Flags().StringVar(&r.Keep, "keep", "", "certificate to keep, as printed by 'kmip client renew' and 'kmip "+
		"client list'")
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpRevokeKMIPClient, a.revokeAndCheck), r,
		cli.ArgsInto(&r.Name), func(w io.Writer, c *kms.KMIPClientEntry) { printClients(w, *c) })
}

// revokeAndCheck warns of a likely lockout, which a database would notice only at its next start.
func (a commands) revokeAndCheck(c *client.Client, ctx context.Context, r *kms.RevokeKMIPClientRequest,
	opts ...client.Option) (*kms.KMIPClientEntry, error) {
	entry, err := c.RevokeKMIPClient(ctx, r, opts...)
	if err != nil || len(entry.Certificates) == 0 {
		return entry, err
	}
	if !a.MayReadForAdvice() {
		a.Warn("Caution: a client that still uses a revoked certificate is locked out. To see which certificates " +
			"are in use, run 'lockstep kmip client list --usage'.")
		return entry, nil
	}

	isUsed := func(e kms.KMIPClientEntry) bool {
		return e.Name == entry.Name && len(e.Certificates) > 0 && e.Certificates[0].LastUsedAt != nil
	}
	doubt := ""
	switch all, err := c.ListKMIPClients(ctx); {
	case err != nil:
		doubt = fmt.Sprintf(" (the check failed: %v)", err)
	case slices.ContainsFunc(all.Clients, isUsed):
		return entry, nil
	case all.SilentNodes > 0:
		doubt = " (" + text.Count(all.SilentNodes, "node") + " did not respond)"
	}
	a.Warn(fmt.Sprintf("Warning: no record was found that the kept certificate has been used%s. If client %s still "+
		"uses a revoked certificate, the client is locked out. Install the kept certificate, or register the old one "+
		"again: 'lockstep kmip client renew %[2]s --cert FILE --out DIR'.", doubt, entry.Name))
	return entry, nil
}

func (a commands) listClients() *cobra.Command {
	cmd := &cobra.Command{Use: "list", Short: "List the clients, and when their certificates expire",
		Example: "  lockstep kmip client list\n  lockstep kmip client list --usage"}
	usage := cmd.Flags().Bool("usage", false, "show when each certificate was last used and last refused")
	list := cli.NewOperation(kms.OpListKMIPClients, cli.NoRequest((*client.Client).ListKMIPClients))
	return cli.Command(a.App, cmd, list, &kms.Empty{}, cli.ArgsInto(),
		func(w io.Writer, all *kms.ListKMIPClientsAnswer) {
			if *usage {
				printUsage(w, all.Clients)
			} else {
				printClients(w, all.Clients...)
			}
			for _, c := range all.Clients {
				if !*usage && wasLastRefused(c) {
					a.Remark("The last request of " + c.Name + " was refused. Add --usage for details.")
				}
			}
			if all.SilentNodes > 0 {
				a.Warn(text.Count(all.SilentNodes, "node") + " did not respond, so certificates may have been " +
					"used or refused more recently than reported.")
			}
		})
}

// withRevoked returns a client's certificates, followed by the revoked ones, which have no expiry.
func withRevoked(c kms.KMIPClientEntry) []kms.KMIPCertificateEntry {
	all := slices.Clone(c.Certificates)
	for _, e := range c.Revoked {
		all = append(all,
			kms.KMIPCertificateEntry{SHA256: e.SHA256, LastUsedAt: e.LastUsedAt, LastRefusedAt: e.LastRefusedAt})
	}
	return all
}

func wasLastRefused(c kms.KMIPClientEntry) bool {
	var used, refused int64
	for _, e := range withRevoked(c) {
		used = max(used, cmp.Or(e.LastUsedAt, &time.Time{}).UnixMilli())
		refused = max(refused, cmp.Or(e.LastRefusedAt, &time.Time{}).UnixMilli())
	}
	return refused > used
}

func printUsage(w io.Writer, clients []kms.KMIPClientEntry) {
	known := func(t *time.Time) any {
		if t == nil {
			return "none known"
		}
		return t
	}
	cli.Row(w, "NAME", "CERTIFICATE", "STATE", "LAST USE", "LAST REFUSAL")
	for _, c := range clients {
		for _, e := range withRevoked(c) {
			cli.Row(w, c.Name, fmt.Sprintf("%.12s", e.SHA256), certificateState(c, e),
				known(e.LastUsedAt), known(e.LastRefusedAt))
		}
	}
}

func certificateState(c kms.KMIPClientEntry, e kms.KMIPCertificateEntry) string {
	switch {
	case e.ExpiresAt.IsZero():
		return "revoked"
	case time.Now().After(e.ExpiresAt):
		return "expired"
	case c.Suspended:
		return "suspended"
	}
	return "valid"
}

func printClients(w io.Writer, clients ...kms.KMIPClientEntry) {
	cli.Row(w, "NAME", "SCOPE", "CERTIFICATE", "STATE", "ENDS")
	for _, c := range clients {
		if len(c.Certificates) == 0 {
			cli.Row(w, c.Name, c.Scope, "", "revoked", "")
		}
		for _, cert := range c.Certificates {
			cli.Row(w, c.Name, c.Scope, fmt.Sprintf("%.12s", cert.SHA256), certificateState(c, cert), cert.ExpiresAt)
		}
	}
}
