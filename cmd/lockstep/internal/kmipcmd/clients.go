package kmipcmd

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

const filesHelp = `

DIR gets ca.pem, by which the client recognizes the nodes, cert.pem, key.pem,
and client.pem with the certificate and the key in one file. The key is made
here and is sent nowhere. No file is overwritten. The command also needs the
permission kmip:ListClients.`

func (a commands) create() *cobra.Command {
	r := &kms.CreateKMIPClientRequest{}
	cmd := &cobra.Command{Use: "create NAME", Short: "Create a client, and write its certificate",
		Long: `Creates a user that may store, fetch and destroy the objects of one scope. Give
each system its own scope, and the members of a database cluster the same one.` + filesHelp,
		Example: "  lockstep kmip client create orders-db --scope orders --out orders-db"}
	cmd.Flags().StringVar(&r.Scope, "scope", "", "a name for the set of objects that the client sees")
	_ = cmd.MarkFlagRequired("scope") // The flag exists.
	i := a.newIssuer(cmd, &r.Name, &r.Certificate)
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpCreateKMIPClient,
		issuing(i, (*client.Client).CreateKMIPClient)), r, i.fill, i.print)
}

func (a commands) renew() *cobra.Command {
	r := &kms.RenewKMIPClientRequest{}
	cmd := &cobra.Command{Use: "renew NAME", Short: "Write a new key and certificate for a client",
		Long: `Gives a client another certificate. The earlier ones stay valid, and the nodes
warn of their end, until you revoke them.` + filesHelp,
		Example: "  lockstep kmip client renew orders-db --out orders-db-new"}
	i := a.newIssuer(cmd, &r.Name, &r.Certificate)
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpRenewKMIPClient,
		issuing(i, (*client.Client).RenewKMIPClient)), r, i.fill, i.print)
}

func (a commands) revoke() *cobra.Command {
	r := &kms.RevokeKMIPClientRequest{}
	cmd := cli.Grave(&cobra.Command{Use: "revoke NAME", Short: "End a client's certificates",
		Long: `Ends a client's certificates, also on open connections.`,
		Example: "  lockstep kmip client revoke orders-db --keep 3f9a1c07be52\n" +
			"  lockstep kmip client revoke orders-db"})
	cmd.Flags().StringVar(&r.Keep, "keep", "", "the certificate that stays, as 'renew' and 'list' print it")
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpRevokeKMIPClient, (*client.Client).RevokeKMIPClient), r,
		cli.ArgsInto(&r.Name), func(w io.Writer, c *kms.KMIPClientEntry) { printClients(w, *c) })
}

func (a commands) listClients() *cobra.Command {
	cmd := &cobra.Command{Use: "list", Short: "List the clients, and when their certificates end",
		Example: "  lockstep kmip client list"}
	list := cli.NewOperation(kms.OpListKMIPClients, cli.NoRequest((*client.Client).ListKMIPClients))
	return cli.Command(a.App, cmd, list, &kms.Empty{}, cli.ArgsInto(),
		func(w io.Writer, all *kms.ListKMIPClientsAnswer) { printClients(w, all.Clients...) })
}

func printClients(w io.Writer, clients ...kms.KMIPClientEntry) {
	cli.Row(w, "NAME", "SCOPE", "CERTIFICATE", "STATE", "ENDS")
	for _, c := range clients {
		if len(c.Certificates) == 0 {
			cli.Row(w, c.Name, c.Scope, "", "revoked", "")
		}
		for _, cert := range c.Certificates {
			state := "valid"
			if time.Now().After(cert.ExpiresAt) {
				state = "expired"
			}
			cli.Row(w, c.Name, c.Scope, fmt.Sprintf("%.12s", cert.SHA256), state, cert.ExpiresAt)
		}
	}
}
