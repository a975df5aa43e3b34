package iamcmd

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/allow"
	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/api/names"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

func (a commands) whoCan() *cobra.Command {
	var q kms.WhoCanAccessRequest
	cmd := &cobra.Command{Use: "who-can KEY ACTION", Args: cli.Exactly("KEY", "ACTION"),
		Short: "List who may use a key, secret, folder or KMIP scope",
		Long: `Lists everyone who may perform ACTION, directly or by assuming roles. Access is
"conditional" if it depends on the request, such as its encryption context or
source address. The conditions go to standard error. For other accounts,
only the principals named in the key policy or in grants are listed.

For an action on secrets, such as read or list, KEY is a secret's name, or a
folder name with a trailing slash. For a KMIP action, such as get-object, KEY is
a scope (a named set of KMIP objects).

` + cli.KeyHelp,
		Example: `  lockstep who-can app decrypt
  lockstep who-can kv/shop/ read
  lockstep who-can mysql get-object
  lockstep who-can alias/app kms:ScheduleKeyDeletion -o json`}
	cli.PageFlags(cmd, cli.Page{Limit: &q.Limit, Marker: &q.Marker})
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		q.Resource = args[0]
		if q.Action = args[1]; !allow.IsKeyAction(q.Action) {
			q.Resource = strings.TrimPrefix(q.Resource, kms.AliasPrefix) // The name was resolved as a key's.
		}
		answer, err := allow.WhoCan(a.Resolver(cmd.Context()), q, allow.Bound{Pages: min(q.Limit, 1)})
		switch {
		case allow.IsKeyAction(q.Action):
			err = adviseOnArguments(err, q)
		case kms.CodeOf(err) == kms.CodeAccessDenied:
			if simulated, failed := a.simulateEveryone(cmd.Context(), q); kms.CodeOf(failed) != kms.CodeAccessDenied {
				answer, err = simulated, failed
			}
		}
		if err != nil {
			return err
		}
		a.warnOf(q.Action, answer.Warnings...)
		notes := footnotes{}
		if err := a.Print(answer, func(w io.Writer) { a.printWhoCan(w, answer, notes) }); err != nil {
			return err
		}
		a.PrintNotes(func(w io.Writer) {
			notes.print(w)
			printBullets(w, "Not checked:", answer.NotChecked)
			if answer.NextMarker != "" {
				fmt.Fprintf(w, "There is more: --marker %s\n", answer.NextMarker)
			}
		})
		return nil
	}
	return cli.Calls(cmd, kms.OpWhoCan.Name, kms.OpWhoCanAccess.Name)
}

// adviseOnArguments rewords the error about a key that was probably not meant as one.
func adviseOnArguments(err error, q kms.WhoCanAccessRequest) error {
	if !slices.Contains([]kms.Code{kms.CodeNotFound, kms.CodeValidation, kms.CodeInvalidKeyID}, kms.CodeOf(err)) ||
		cli.HasShare(q.Action) { // A key share in the wrong place must not be printed.
		return err
	}
	advised, name := *kms.AsError(err), strings.TrimPrefix(q.Resource, kms.AliasPrefix)
	_, swapped := names.Action(name)
	switch _, known := names.Action(q.Action); {
	case !known && swapped:
		advised.Message = "The action comes last: 'lockstep who-can " + text.ShellWord(q.Action) + " " + name + "'."
	case !known:
		advised.Message = fmt.Sprintf("There is no action %.60q. Use an action such as %s. For secrets, you can also "+
			"use read, write or list.", q.Action, cli.SimilarAction(q.Action))
	case strings.Contains(name, "/") && !strings.HasPrefix(name, "arn:"):
		advised.Message += " For a secret or folder, use an action such as read, write or list."
	default:
		return err
	}
	return &advised
}

// warnOf prints a node's warnings, except one about an unknown action, which the command line has already given.
func (a commands) warnOf(action string, warnings ...string) {
	_, known := names.Action(action)
	for _, warning := range warnings {
		if warning != "" && (known || !strings.Contains(warning, action)) {
			a.Warn("Warning: " + warning)
		}
	}
}

func (a commands) printWhoCan(w io.Writer, answer *kms.WhoCanAnswer, notes footnotes) {
	statements := map[[2]string]string{}
	for _, v := range answer.Allowed {
		statements[[2]string{v.PrincipalARN, v.PolicyID}] = statementLabel(&v)
	}
	var indirect []kms.PrincipalAccess
	cli.Spare(w, "STATEMENT", "GRANT", "POLICY", "SOURCE")
	cli.Row(w, "PRINCIPAL", "SOURCE", "POLICY", "STATEMENT", "GRANT", "ACCESS")
	for _, p := range answer.Principals {
		switch {
		case len(p.Through) > 0 && a.Width() > 0:
			indirect = append(indirect, p)
			continue
		case len(p.Through) > 0: // A script would read the header of a second table as a principal.
			p.Source, p.PolicyID, p.GrantID = "by assuming "+allow.Chain(p.Through), "", ""
		case p.Type == "other-account":
			p.Source = "another account or service"
		}
		cli.Row(w, p.Principal, p.Source, p.PolicyID, statements[[2]string{p.Principal, p.PolicyID}], p.GrantID,
			notes.access(p.Access, p.Condition))
	}
	if len(indirect) > 0 {
		fmt.Fprintln(w)
		cli.Row(w, "PRINCIPAL", "ACCESS", "BY ASSUMING")
	}
	for _, p := range indirect {
		cli.Row(w, p.Principal, notes.access(p.Access, p.Condition), allow.Chain(p.Through))
	}
}

// footnotes numbers the distinct texts that are too long for a column. Many rows usually share one.
type footnotes map[string]int

func (f footnotes) access(access kms.Access, condition string) string {
	if condition == "" {
		return string(access)
	}
	return f.refer(string(access), condition)
}

func (f footnotes) refer(label, text string) string {
	if f[text] == 0 {
		f[text] = len(f) + 1
	}
	return fmt.Sprintf("%s [%d]", label, f[text])
}

func (f footnotes) print(w io.Writer) {
	ordered := make([]string, len(f))
	for text, n := range f {
		ordered[n-1] = text
	}
	for i, text := range ordered {
		if i == 0 {
			fmt.Fprintln(w)
		}
		cli.Row(w, fmt.Sprintf("[%d]", i+1), text)
	}
}

func printBullets(w io.Writer, heading string, items []string) {
	if len(items) > 0 {
		fmt.Fprintf(w, "\n%s\n", heading)
	}
	for _, item := range items {
		fmt.Fprintln(w, "-", cli.Cell(item))
	}
}

// simulateEveryone simulates one request for each identity, for nodes that lack WhoCanAccess, and for callers whose
// permission to simulate names the identities by ARN.
func (a commands) simulateEveryone(ctx context.Context, q kms.WhoCanAccessRequest) (*kms.WhoCanAnswer, error) {
	c, err := a.Connect()
	if err != nil {
		return nil, err
	}
	all, err := listPrincipals(ctx, c)
	if err != nil {
		return nil, err
	}
	resource, err := a.Resolver(ctx).Resource(q.Action, q.Resource)
	if err != nil {
		return nil, err
	}
	answer := &kms.WhoCanAnswer{Allowed: []kms.Verdict{}}
	for _, who := range all {
		v, err := c.SimulatePrincipalPolicy(ctx, &kms.SimulateRequest{PrincipalARN: who.ARN, Action: q.Action,
			Resource: resource})
		if err != nil {
			return nil, err
		}
		allow.AddSimulation(answer, v)
	}
	return answer, nil
}

// listPrincipals returns the root, the users and the roles of the caller's account.
func listPrincipals(ctx context.Context, c *client.Client) ([]kms.IdentityEntry, error) {
	me, err := c.GetCallerIdentity(ctx)
	if err != nil {
		return nil, err
	}
	partition, _, _ := strings.Cut(strings.TrimPrefix(me.ARN, "arn:"), ":")
	root := kms.Identity{Account: me.Account, Type: kms.TypeRoot}
	all := []kms.IdentityEntry{{ARN: root.ARN(partition)}}
	var users, roles kms.ListRequest
	nextUsers := func(page *kms.ListUsersAnswer) string { return page.NextMarker }
	for page, err := range cli.Pages(ctx, c, (*client.Client).ListUsers, &users, &users.Marker, nextUsers) {
		if err != nil {
			return nil, err
		}
		all = append(all, page.Users...)
	}
	nextRoles := func(page *kms.ListRolesAnswer) string { return page.NextMarker }
	for page, err := range cli.Pages(ctx, c, (*client.Client).ListRoles, &roles, &roles.Marker, nextRoles) {
		if err != nil {
			return nil, err
		}
		all = append(all, page.Roles...)
	}
	return all, nil
}
