// Package kmipcmd implements the commands for the clients and objects of KMIP.
package kmipcmd

import (
	"context"
	"fmt"
	"io"
	"path"
	"slices"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

// commands builds the commands of this package.
type commands struct{ *cli.App }

// Command returns the 'lockstep kmip' command.
func Command(app *cli.App) *cobra.Command {
	a := commands{app}
	clients := cli.Group("client", "Manage the certificates of KMIP clients",
		`A client is a user that authenticates with certificates and can access the
objects of one scope (a named set of objects). To remove a client, revoke its
certificates and then run 'lockstep user delete NAME'. The objects in its scope
are not deleted.`,
		a.create(), a.renew(), a.revoke(), a.listClients())
	return a.ClientFlags(cli.Group("kmip", "Manage KMIP keys for databases, storage and hypervisors",
		`Databases, storage systems and hypervisors store and fetch their keys over KMIP,
at the nodes' kmip_listen address. KMIP calls these keys "objects". No command
shows an object's value.`,
		clients, a.list(), a.createObject(), a.revokeObject(), a.restore(), a.rename()))
}

func (a commands) list() *cobra.Command {
	r := &kms.ListObjectsRequest{}
	cmd := &cobra.Command{Use: "list", Short: "List the objects, and who last fetched each",
		Long: `Lists the KMIP objects by scope (a named set of objects), oldest first,
including destroyed objects that can still be restored. Many products fetch a
key only when they start, so a key that was last fetched long ago may still be
in use.`,
		Example: "  lockstep kmip list\n  lockstep kmip list --scope orders"}
	cmd.Flags().StringVar(&r.Scope, "scope", "", "list only this scope")
	silent := 0
	page := func(c *client.Client, ctx context.Context, r *kms.ListObjectsRequest, opts ...client.Option) (
		*kms.ListObjectsAnswer, error) {
		answer, err := c.ListObjects(ctx, r, opts...)
		if err != nil {
			return nil, err
		}
		silent = max(silent, answer.SilentNodes)
		answer.SilentNodes = silent
		if len(answer.Objects) == 0 && r.Scope != "" && r.Marker == "" {
			err = a.checkEmptyScope(ctx, c, r.Scope)
		}
		return answer, err
	}
	return cli.ListCommand(a.App, cmd, cli.NewOperation(kms.OpListObjects, page), r,
		cli.Page{Limit: &r.Limit, Marker: &r.Marker}, cli.ArgsInto(),
		func(all *kms.ListObjectsAnswer) (*[]kms.ObjectEntry, *string) { return &all.Objects, &all.NextMarker },
		func(w io.Writer, objects []kms.ObjectEntry) { printObjects(w, objects, silent) })
}

// checkEmptyScope fails for a scope that has no client either, because its name is probably mistyped.
func (a commands) checkEmptyScope(ctx context.Context, c *client.Client, scope string) error {
	all, err := c.ListKMIPClients(ctx)
	switch {
	case kms.CodeOf(err) == kms.CodeAccessDenied:
		a.Warn("the scope " + scope + " has no objects, or its name is mistyped")
		return nil
	case err != nil || slices.ContainsFunc(all.Clients, func(e kms.KMIPClientEntry) bool { return e.Scope == scope }):
		return err
	}
	return kms.Errorf(kms.CodeNotFound, "No object and no client has the scope %s. 'lockstep kmip client list' "+
		"shows the scopes.", scope)
}

func printObjects(w io.Writer, objects []kms.ObjectEntry, silent int) {
	headings := []any{"ID", "SCOPE", "NAME", "STATE", "FETCHED", "BY", "KEPT UNTIL"}
	if slices.ContainsFunc(objects, func(o kms.ObjectEntry) bool { return o.ImportedID != "" }) {
		headings = append(headings, "IMPORTED ID")
	}
	cli.Row(w, headings...)
	for _, o := range objects {
		_, by := path.Split(o.LastFetchedBy)
		cells := []any{o.ID, o.Scope, o.Name, o.State, o.LastFetchedAt, by, keptUntil(&o), o.ImportedID}
		cli.Row(w, cells[:len(headings)]...)
	}
	if silent > 0 {
		fmt.Fprintf(w, "\n%s did not respond, so objects may have been fetched more recently than shown.\n",
			text.Count(silent, "node"))
	}
}

func keptUntil(o *kms.ObjectEntry) any {
	if o.NeedsApproval {
		return "approval"
	}
	return o.RestorableUntil
}

func printObject(w io.Writer, o *kms.ObjectEntry) {
	cli.NonZeroPairs(w, "ID", o.ID, "SCOPE", o.Scope, "NAME", o.Name, "TYPE", o.Type, "STATE", o.State,
		"CREATED", o.CreatedAt, "KEPT UNTIL", keptUntil(o), "IMPORTED ID", o.ImportedID)
}

const exampleID = "6f1c2a9e-3b7d-4e58-9a04-c2d81f5b7e36"

func (a commands) createObject() *cobra.Command {
	r := &kms.GenerateObjectRequest{}
	cmd := &cobra.Command{Use: "create NAME", Short: "Create a key for a product that cannot create its own",
		Long: `Creates an active AES-256 key in a scope (a named set of KMIP objects). The
scope's KMIP clients can fetch the key and use it for encryption and decryption.
Configure the product that needs the key with the key's name or ID.`,
		Example: "  lockstep kmip create photos --scope ceph"}
	cmd.Flags().StringVar(&r.Scope, "scope", "", "scope of the KMIP client that will use the key")
	_ = cmd.MarkFlagRequired("scope") // The flag exists.
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpGenerateObject, a.generateAndCheck), r,
		cli.ArgsInto(&r.Name), printObject)
}

// generateAndCheck warns of a scope without a client, because its name may be mistyped.
func (a commands) generateAndCheck(c *client.Client, ctx context.Context, r *kms.GenerateObjectRequest,
	opts ...client.Option) (*kms.ObjectEntry, error) {
	entry, err := c.GenerateObject(ctx, r, opts...)
	if err != nil {
		return nil, err
	}
	if all, err := c.ListKMIPClients(ctx); err != nil {
		a.Warn("Could not check that the scope has a client: " + cli.OneLine(err))
	} else if !slices.ContainsFunc(all.Clients, func(e kms.KMIPClientEntry) bool { return e.Scope == r.Scope }) {
		a.Warn("Warning: no client has the scope " + r.Scope + ". 'lockstep kmip client list' shows the scopes.")
	}
	return entry, nil
}

func (a commands) revokeObject() *cobra.Command {
	r := &kms.DeactivateObjectRequest{}
	cmd := &cobra.Command{Use: "revoke ID", Short: "Mark an object as deactivated or compromised",
		Long: `Revokes a KMIP object, so that it can no longer be used for encryption. MongoDB
and other products that check the object's state shut down when they detect the
revocation. Clients can still fetch the object and decrypt with it. To block a
client completely, use 'lockstep kmip client revoke'.`,
		Example: "  lockstep kmip revoke " + exampleID}
	cmd.Flags().BoolVar(&r.Compromised, "compromised", false, "record that the value may have been disclosed")
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpDeactivateObject, (*client.Client).DeactivateObject), r,
		cli.ArgsInto(&r.ObjectID), printObject)
}

func (a commands) restore() *cobra.Command {
	r := &kms.RestoreObjectRequest{}
	cmd := &cobra.Command{Use: "restore ID", Short: "Restore an object that a client has destroyed",
		Long: `Restores an object within 30 days of its destruction, with its previous ID, name
and state. After 30 days, you can recover it only from a backup.

The 30-day limit does not apply to hidden objects. When a node rejoins after
missing a failover or recovery, the cluster may hide objects that were destroyed
only on that node. Clients cannot see these objects, but the cluster does not
erase them. You can restore a hidden object at any
time.`,
		Example: "  lockstep kmip restore " + exampleID}
	cmd.Flags().BoolVar(&r.Active, "active", false, "also reactivate the object; MongoDB requires an active key")
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpRestoreObject, (*client.Client).RestoreObject), r,
		cli.ArgsInto(&r.ObjectID), printObject)
}

func (a commands) rename() *cobra.Command {
	r := &kms.RenameObjectRequest{}
	cmd := &cobra.Command{Use: "rename ID NAME", Short: "Rename an object",
		Long: `Renames an object, for example so that you can restore a destroyed object that
had the same name. A product that looks for its key by the old name no longer
finds this object.`,
		Example: "  lockstep kmip rename " + exampleID + " orders-old"}
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpRenameObject, (*client.Client).RenameObject), r,
		cli.ArgsInto(&r.ObjectID, &r.Name), printObject)
}
