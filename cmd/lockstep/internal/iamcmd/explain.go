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
		"Shows whether a principal may perform an action, and which policy decides. The action is not performed.",
		printVerdictTable)
}

func (a commands) explain() *cobra.Command {
	return a.simulationCommand("explain", "Explain why a request would be allowed or denied",
		"Explains whether a principal may perform an action, without performing it. The check is the same as in "+
			"'lockstep policy simulate', but the result is written in sentences.", printVerdictSentences)
}

// simulationCommand builds a command that simulates an authorization decision and prints the verdict with the callback
// table.
func (a commands) simulationCommand(use, short, long string,
	table func(io.Writer, *kms.SimulateAnswer)) *cobra.Command {
	r := &kms.SimulateRequest{}
	var context []string
	cmd := &cobra.Command{Use: use, Short: short,
		Long: long + ` The exit status is 0 whether the request is allowed or denied.

Condition keys that describe the principal or the KMS key are set automatically.
Set other condition keys with --context. If the decision could change with
different values of the condition keys, the command reports the access as
conditional and shows the condition. A statement without a Sid is identified by
its position, starting at 0.`,
		Example: fmt.Sprintf(`  lockstep policy %s --principal ann --action kms:Encrypt --resource alias/app
  lockstep policy %s --principal role/shop --action decrypt --resource app --context aws:SourceIp=10.0.0.1`,
			use, use)}
	f := cmd.Flags()
	f.StringVar(&r.PrincipalARN, "principal", "", "the user or role, by name or ARN")
	f.StringVar(&r.Action, "action", "", "action to test, such as kms:Encrypt")
	f.StringVar(&r.Resource, "resource", "", "resource to test: a key, the name of a secret, or an ARN (default *)")
	f.StringArrayVar(&context, "context", nil, "condition key as NAME=VALUE; repeat for more keys or more values")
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
	}, func(w io.Writer, answer *kms.SimulateAnswer) {
		table(w, answer)
		a.warnOf(r.Action, answer.Warning)
	})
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
			return nil, cli.UsageErrorf("the condition key %q must have the form NAME=VALUE", kv)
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

func printVerdictTable(w io.Writer, answer *kms.SimulateAnswer) {
	v := &answer.Verdict
	cli.Pairs(w, "DECISION", v.Decision, "REASON", v.Reason)
	cli.NonZeroPairs(w, "SOURCE", v.Source, "POLICY", v.PolicyID, "STATEMENT", statementLabel(v), "GRANT", v.GrantID)
	cli.NonZeroPairs(w, "ACCESS", string(answer.Access), "CONDITION", answer.Condition)
}

// printVerdictSentences prints a verdict as sentences, one per line.
func printVerdictSentences(w io.Writer, answer *kms.SimulateAnswer) {
	v := &answer.Verdict
	if answer.Access == kms.AccessConditional {
		fmt.Fprintf(w, "Access is conditional: %s is allowed %s.\n\n", v.Action, cli.Cell(answer.Condition))
		fmt.Fprintln(w, "For a request with only the condition keys given by --context:")
	}
	may := "may not"
	if v.Decision == "allowed" {
		may = "may"
	}
	resource := v.Resource
	if resource == "" {
		resource = "*"
	}
	if v.Decision == "allowed" && answer.Access == kms.AccessNo { // The verdict covers only the action's policies.
		fmt.Fprintf(w, "%s may not do %s on %s.\n%s\n", v.PrincipalARN, v.Action, resource, v.Reason)
		return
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
	if answer.Access == kms.AccessNo {
		fmt.Fprintln(w, "Access through roles was not checked: see 'lockstep access show'.")
	}
}

var actions = sync.OnceValue(vocabulary.Actions)
