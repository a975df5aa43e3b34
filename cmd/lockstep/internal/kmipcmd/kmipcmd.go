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
		`A client is a user with certificates, which sees the objects of one scope.
'lockstep user delete NAME' removes a revoked client, and leaves the objects.`,
		a.create(), a.renew(), a.revoke(), a.listClients())
	return a.ClientFlags(cli.Group("kmip", "Keep the keys of databases, storage and hypervisors",
		`Such products store and fetch their keys by KMIP, at the nodes' kmip_listen.
KMIP calls these keys objects. No command shows an object's value.`,
		clients, a.list(), a.restore(), a.rename()))
}

func (a commands) list() *cobra.Command {
	r := &kms.ListObjectsRequest{}
	cmd := &cobra.Command{Use: "list", Short: "List the objects, and who last fetched each",
		Long: `Lists the objects by scope, oldest first, with the destroyed ones that can
still be restored. Many products fetch a key only when they start, so an old
fetch does not mean that the key is unused.`,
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
		a.Remark("the scope " + scope + " has no objects, or its name is mistyped")
		return nil
	case err != nil || slices.ContainsFunc(all.Clients, func(e kms.KMIPClientEntry) bool { return e.Scope == scope }):
		return err
	}
	return kms.Errorf(kms.CodeNotFound, "No object and no client has the scope %s. 'lockstep kmip client list' "+
		"shows the scopes.", scope)
}

func printObjects(w io.Writer, objects []kms.ObjectEntry, silent int) {
	cli.Row(w, "ID", "SCOPE", "NAME", "STATE", "FETCHED", "BY", "KEPT UNTIL")
	for _, o := range objects {
		_, by := path.Split(o.LastFetchedBy)
		cli.Row(w, o.ID, o.Scope, o.Name, o.State, o.LastFetchedAt, by, o.RestorableUntil)
	}
	if silent > 0 {
		fmt.Fprintf(w, "\n%s did not respond, and may know of later fetches.\n", text.Count(silent, "node"))
	}
}

func printObject(w io.Writer, o *kms.ObjectEntry) {
	cli.NonZeroPairs(w, "ID", o.ID, "SCOPE", o.Scope, "NAME", o.Name, "TYPE", o.Type, "STATE", o.State,
		"CREATED", o.CreatedAt, "KEPT UNTIL", o.RestorableUntil)
}

const exampleID = "6f1c2a9e-3b7d-4e58-9a04-c2d81f5b7e36"

func (a commands) restore() *cobra.Command {
	r := &kms.RestoreObjectRequest{}
	cmd := &cobra.Command{Use: "restore ID", Short: "Bring back an object that a client has destroyed",
		Long: `Brings back an object within 30 days of its destruction, with its id, its name
and the state that it had. After that, only a backup has it. An object that a
rejoin has hidden can be restored at any time.`,
		Example: "  lockstep kmip restore " + exampleID}
	cmd.Flags().BoolVar(&r.Active, "active", false, "also make it Active again, as MongoDB needs")
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpRestoreObject, (*client.Client).RestoreObject), r,
		cli.ArgsInto(&r.ObjectID), printObject)
}

func (a commands) rename() *cobra.Command {
	r := &kms.RenameObjectRequest{}
	cmd := cli.Grave(&cobra.Command{Use: "rename ID NAME", Short: "Give an object another name",
		Long: `Renames an object, for example to free its name for one that you restore.
A product that looks for its key by the old name no longer finds this object.`,
		Example: "  lockstep kmip rename " + exampleID + " orders-old"})
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpRenameObject, (*client.Client).RenameObject), r,
		cli.ArgsInto(&r.ObjectID, &r.Name), printObject)
}
