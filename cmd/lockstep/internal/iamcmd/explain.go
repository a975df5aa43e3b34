package iamcmd

import (
	"fmt"
	"io"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/auth/vocabulary"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

func (a commands) simulate() *cobra.Command {
	return a.simulationCommand("simulate", "Show whether a request would be allowed, and by which policy",
		"Says whether a principal may do something, and which policy decides that. Nothing is done.", printVerdictTable)
}

func (a commands) explain() *cobra.Command {
	return a.simulationCommand("explain", "Explain why a request would be allowed or denied",
		"Says in sentences what 'lockstep policy simulate' says in a table.", printVerdictSentences)
}

// simulationCommand builds a command that simulates an authorization decision and prints the verdict with the callback
// table.
func (a commands) simulationCommand(use, short, long string, table func(io.Writer, *kms.Verdict)) *cobra.Command {
	r := &kms.SimulateRequest{}
	var context []string
	cmd := &cobra.Command{Use: use, Short: short,
		Long: long + ` The exit status is 0 whatever the answer is.

Condition keys have values if they are given with --context, or if they follow from the principal or the key.
Statements that have no Sid are counted from 0.`,
		Example: fmt.Sprintf(`  lockstep policy %s --principal ann --action kms:Encrypt --resource alias/app
  lockstep policy %s --principal role/shop --action decrypt --resource app --context aws:SourceIp=10.0.0.1`,
			use, use)}
	f := cmd.Flags()
	f.StringVar(&r.PrincipalARN, "principal", "", "the user or role, by name or ARN")
	f.StringVar(&r.Action, "action", "", "action to test, such as kms:Encrypt")
	f.StringVar(&r.Resource, "resource", "", "resource to test: a key, the name of a secret, or an ARN (default *)")
	f.StringArrayVar(&context, "context", nil, "condition key as NAME=VALUE; repeatable, also for another value of the same key")
	_ = cmd.MarkFlagRequired("principal")
	_ = cmd.MarkFlagRequired("action")
	cli.Complete(cmd, "action", actions())
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpSimulatePrincipalPolicy,
		(*client.Client).SimulatePrincipalPolicy), r, func([]string) (err error) {
		if r.Resource, err = a.Resolver(cmd.Context()).Resource(r.Action, r.Resource); err != nil {
			return err
		}
		r.Context, err = parseConditions(context)
		return err
	}, func(w io.Writer, answer *kms.SimulateAnswer) { table(w, &answer.Verdict) })
}

// parseConditions parses NAME=VALUE flags into condition keys.
func parseConditions(given []string) (map[string][]string, error) {
	if len(given) == 0 {
		return nil, nil
	}
	keys := map[string][]string{}
	for _, kv := range given {
		name, value, ok := strings.Cut(kv, "=")
		if !ok || name == "" {
			return nil, cli.UsageErrorf("the condition key %q is not NAME=VALUE", kv)
		}
		keys[name] = append(keys[name], value)
	}
	return keys, nil
}

// statementLabel identifies the policy statement that made the decision, by its Sid or by its zero-based index.
func statementLabel(v *kms.Verdict) string {
	switch {
	case v.StatementID != "":
		return v.StatementID
	case v.Statement != nil:
		return fmt.Sprintf("number %d", *v.Statement)
	default:
		return ""
	}
}

func printVerdictTable(w io.Writer, v *kms.Verdict) {
	cli.Pairs(w, "DECISION", v.Decision, "REASON", v.Reason)
	cli.NonZeroPairs(w, "SOURCE", v.Source, "POLICY", v.PolicyID, "STATEMENT", statementLabel(v), "GRANT", v.GrantID)
}

// printVerdictSentences prints a verdict as sentences, one per line.
func printVerdictSentences(w io.Writer, v *kms.Verdict) {
	may := "may not"
	if v.Decision == "allowed" {
		may = "may"
	}
	resource := v.Resource
	if resource == "" {
		resource = "*"
	}
	fmt.Fprintf(w, "%s %s do %s on %s (%s).\n", v.PrincipalARN, may, v.Action, resource, v.Decision)
	fmt.Fprintln(w, v.Reason)
	decides := strings.TrimSpace(v.Source + " " + v.PolicyID)
	if at := statementLabel(v); at != "" {
		decides = "statement " + at + " of the " + decides
	}
	if v.GrantID != "" {
		decides = "grant " + v.GrantID
	}
	if decides != "" {
		fmt.Fprintf(w, "The %s decides.\n", decides)
	}
}

func (a commands) whoCan() *cobra.Command {
	r := &kms.WhoCanRequest{}
	var others []string
	cmd := &cobra.Command{Use: "who-can KEY ACTION", Short: "List who may do something with a key, and what allows it",
		Long: `Lists the users and roles of the account that may do ACTION with a key, and what allows it. Principals of other
accounts that the key policy names come last: they also need permission from their own policies.
For an action on secrets, such as read, give a secret's name as KEY; rights on its key are not judged.

` + cli.KeyHelp,
		Example: "  lockstep who-can app decrypt\n  lockstep who-can kv/shop/db read\n" +
			"  lockstep who-can alias/app kms:ScheduleKeyDeletion -o json"}
	return cli.ListCommand(a.App, cmd, cli.NewOperation(kms.OpWhoCan, callWhoCan), r,
		cli.Page{Limit: &r.Limit, Marker: &r.Marker}, cli.ArgsInto(&r.KeyID, &r.Action),
		func(all *kms.WhoCanAnswer) (*[]kms.Verdict, *string) {
			// The field Others lists principals outside the account. cli.List collects only the field Allowed across
			// pages, so collect Others here.
			others = append(others, all.Others...)
			all.Others = others
			return &all.Allowed, &all.NextMarker
		},
		func(w io.Writer, allowed []kms.Verdict) {
			cli.Row(w, "PRINCIPAL", "SOURCE", "POLICY", "STATEMENT", "GRANT")
			for i := range allowed {
				v := &allowed[i]
				cli.Row(w, v.PrincipalARN, v.Source, v.PolicyID, statementLabel(v), v.GrantID)
			}
			for _, other := range others {
				cli.Row(w, other, "another account or service")
			}
		})
}

var actions = sync.OnceValue(vocabulary.Actions)
