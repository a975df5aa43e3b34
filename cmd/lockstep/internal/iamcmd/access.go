package iamcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

const accessNameHelp = `NAME is a user, a role, or the email address or subject of someone who has
signed in through an identity provider. If NAME matches more than one identity,
use user/NAME or role/NAME, or specify the subject together with --issuer.`

func (a commands) access() *cobra.Command {
	return cli.Group("access", "Review, suspend and resume an identity's access", accessNameHelp,
		a.accessShow(), a.accessSuspend(), a.accessResume(), a.accessListSuspended())
}

func accessFlags(cmd *cobra.Command, r *kms.AccessRequest) {
	cmd.Flags().StringVar(&r.Issuer, "issuer", "", "issuer of NAME: a provider URL, a trust anchor or auth/approle")
	cmd.Flags().BoolVar(&r.Deleted, "deleted", false, "proceed even if the user, role or issuer has been deleted")
}

// resolveAccess completes r if its name is that of a federated identity.
func (a commands) resolveAccess(ctx context.Context, op *kms.Operation, r *kms.AccessRequest) error {
	if cli.HasShare(r.Name) { // The name would be written to the audit log.
		return cli.UsageErrorf("the argument is a key share, not the name of an identity")
	}
	warning, err := a.Resolver(ctx).Access(op, r)
	if warning != "" {
		a.Say("Warning: " + warning)
	}
	return err
}

// subjectResolver adds the flag --exact, and returns a function that resolves r unless the flag is set.
func (a commands) subjectResolver(cmd *cobra.Command, op *kms.Operation, r *kms.AccessRequest) func() error {
	exact := cmd.Flags().Bool("exact", false,
		"treat NAME as the exact subject, without searching past logins; requires --issuer")
	return func() error {
		if !*exact || cli.HasShare(r.Name) {
			return a.resolveAccess(cmd.Context(), op, r)
		}
		if r.Issuer == "" {
			return cli.UsageErrorf("--exact requires --issuer")
		}
		return nil
	}
}

func (a commands) accessSuspend() *cobra.Command {
	r := &kms.AccessRequest{}
	var yes bool
	cmd := &cobra.Command{Use: "suspend NAME", Short: "Block an identity and revoke its sessions",
		Long: `Blocks an identity on every API, and revokes every session and token derived
from it, including its sessions in assumed roles. Credentials that the identity
created for others keep working, and the command lists them.

` + accessNameHelp,
		Example: `  lockstep access suspend shop --wait all
  lockstep access suspend web-7 --issuer office --exact --yes`}
	accessFlags(cmd, r)
	resolve := a.subjectResolver(cmd, kms.OpSuspendAccess, r)
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpSuspendAccess, (*client.Client).SuspendAccess), r,
		func(args []string) error {
			r.Name = args[0]
			if err := resolve(); err != nil || yes {
				return err
			}
			return a.confirmSuspension(r)
		}, printSuspension)
}

func (a commands) confirmSuspension(r *kms.AccessRequest) error {
	name := accessName(&kms.AccessIdentity{Name: r.Name, Issuer: r.Issuer})
	if !a.CanAsk() {
		return cli.UsageErrorf("nothing was suspended; add --yes to suspend %s and revoke its sessions", name)
	}
	a.Say("This blocks " + name + ", and permanently revokes all its sessions and tokens.")
	if confirmed, err := a.Confirm("", "suspend it"); confirmed || err != nil {
		return err
	}
	return errors.New("nothing was suspended")
}

func printSuspension(w io.Writer, answer *kms.AccessAnswer) {
	switch who := &answer.Identity; {
	case who.Suspended && who.Issuer != "": // Any text can be a subject, so it may be nobody's.
		fmt.Fprintln(w, "The subject", accessName(who), "is suspended.")
		fmt.Fprintln(w, "The suspension blocks only sign-ins, sessions and tokens with exactly that subject.")
	case who.Suspended:
		fmt.Fprintln(w, accessName(who), "is suspended. Its sessions and tokens are revoked.")
	case who.Deleted && who.Issuer == "":
		fmt.Fprintln(w, accessName(who), "does not exist. Any sessions derived from it are revoked.")
	default:
		fmt.Fprintln(w, accessName(who), "is NOT suspended, because it was resumed after this request.")
	}
	describeCredentials(w, answer)
}

func (a commands) accessResume() *cobra.Command {
	r := &kms.AccessRequest{}
	cmd := &cobra.Command{Use: "resume NAME", Short: "Restore a suspended identity's access",
		Long: `Restores a suspended identity's access. Its access keys, certificates and
AppRole secret IDs work again, so first delete any that have leaked. Its earlier
sessions and tokens remain revoked.

` + accessNameHelp,
		Example: "  lockstep access resume shop"}
	accessFlags(cmd, r)
	resolve := a.subjectResolver(cmd, kms.OpResumeAccess, r)
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpResumeAccess, (*client.Client).ResumeAccess), r,
		func(args []string) error {
			r.Name = args[0]
			return resolve()
		}, func(w io.Writer, answer *kms.AccessAnswer) {
			if answer.Identity.Suspended {
				fmt.Fprintln(w, accessName(&answer.Identity), "was suspended again after this request.")
				return
			}
			if answer.Unchanged {
				fmt.Fprintln(w, accessName(&answer.Identity), "was not suspended. Nothing changed.")
				return
			}
			fmt.Fprintln(w, accessName(&answer.Identity), "is no longer suspended. Earlier sessions remain revoked.")
			printCredentialList(w, "Credentials:", answer.Credentials, &answer.Identity)
		})
}

func (a commands) accessListSuspended() *cobra.Command {
	r := &kms.ListRequest{}
	cmd := &cobra.Command{Use: "list-suspended", Short: "List the suspended identities of the account",
		Example: "  lockstep access list-suspended"}
	return cli.ListCommand(a.App, cmd, cli.NewOperation(kms.OpListSuspensions, (*client.Client).ListSuspensions), r,
		cli.Page{Limit: &r.Limit, Marker: &r.Marker}, cli.ArgsInto(),
		func(all *kms.ListSuspensionsAnswer) (*[]kms.AccessIdentity, *string) {
			return &all.Identities, &all.NextMarker
		}, func(w io.Writer, all []kms.AccessIdentity) {
			cli.Row(w, "TYPE", "NAME", "ISSUER", "SINCE")
			for _, i := range all {
				cli.Row(w, i.Type, i.Name, shortIssuer(i.Issuer), i.SuspendedAt)
			}
		})
}

// shortIssuer returns the name of a provider or trust anchor, which --issuer also accepts.
func shortIssuer(issuer string) string {
	if _, name, found := strings.Cut(issuer, "/"); found && strings.HasPrefix(issuer, "arn:") {
		return name
	}
	return issuer
}

func accessName(i *kms.AccessIdentity) string {
	switch {
	case i.Issuer != "":
		return cli.Cell(i.Name + " at " + shortIssuer(i.Issuer))
	case i.Type == kms.AccessUser || i.Type == kms.AccessRole:
		return cli.Cell(i.Type + "/" + i.Name)
	}
	return cli.Cell(i.Name)
}

// describeCredentials prints an identity's credentials, those that it created for others, and the limits of both lists.
func describeCredentials(w io.Writer, answer *kms.AccessAnswer) {
	printCredentialList(w, "Credentials:", answer.Credentials, &answer.Identity)
	printCredentialList(w, "Credentials that this identity created for others (suspension does not stop these):",
		answer.Created, nil)
	fmt.Fprintln(w, "\nNot traced:")
	for _, sentence := range answer.NotTraced {
		fmt.Fprintln(w, "- "+strings.Join(cli.Wrap(cli.Cell(sentence), 76), "\n  "))
	}
}

// printCredentialList prints the credentials of one identity, or with a nil identity those of several holders.
func printCredentialList(w io.Writer, heading string, all []kms.CredentialEntry, of *kms.AccessIdentity) {
	if len(all) == 0 {
		return
	}
	fmt.Fprintln(w, "\n"+heading)
	if of == nil || of.Issuer != "" {
		cli.Row(w, "TYPE", "ID", "STATUS", "HOLDER")
	} else {
		cli.Row(w, "TYPE", "ID", "STATUS", "LAST USED")
	}
	for _, c := range all {
		var last any = c.LastUsedAt
		if of == nil || of.Issuer != "" {
			last = c.HolderARN
		} else if c.LastUsedAt == nil {
			last = "unknown"
		}
		if c.Type == "KMIP certificate" {
			c.ID = fmt.Sprintf("%.12s", c.ID) // as in 'kmip client list'
		}
		cli.Row(w, c.Type, c.ID, c.Status, last)
	}
}
