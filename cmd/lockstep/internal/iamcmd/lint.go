package iamcmd

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/auth/vocabulary"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/migratecmd/vaultdraft"
)

// problem is one lint finding, at a position in a file.
type problem struct {
	File     string `json:"file"`
	Line     int    `json:"line"`
	Column   int    `json:"column"`
	Severity string `json:"severity"` // "error" or "warning"
	Message  string `json:"message"`
}

func (a commands) lint() *cobra.Command {
	var kind string
	cmd := &cobra.Command{Use: "lint [FILE]", Short: "Check a policy offline", Args: cli.AtMost("FILE"),
		Long: `Checks the policy in FILE or on standard input without contacting a node. Each
problem is printed as FILE:LINE:COLUMN: MESSAGE. An error means that the cluster
would reject the policy, and makes the command exit with status 1. Warnings mark
likely mistakes.`,
		Example: "  lockstep policy lint policy.json\n  lockstep policy lint --kind key key-policy.json\n  lockstep policy lint --kind trust < trust.json",
		RunE: func(_ *cobra.Command, args []string) error {
			return a.runLint(optionalArg(args, 0), kind)
		},
	}
	cmd.Flags().StringVar(&kind, "kind", "identity", "type of policy: key, identity (for a user, group, role, "+
		"session or permissions boundary) or trust (for a role)")
	cli.Complete(cmd, "kind", []string{"key", "identity", "trust"})
	return cmd
}

func (a commands) runLint(file, kind string) error {
	kinds := map[string]policy.Kind{"key": policy.KeyPolicy, "identity": policy.IdentityPolicy, "trust": policy.TrustPolicy}
	if kinds[kind] == 0 {
		return cli.UsageErrorf("--kind must be key, identity or trust, not %q", kind)
	}
	if err := a.CheckOutput(); err != nil {
		return err
	}
	text, err := a.ReadPolicy(file)
	if err != nil {
		return err
	}
	if file == "" || file == "-" {
		file = "<stdin>"
	}
	problems, wrong := lintPolicy(file, kinds[kind], string(text))
	if _, err := policy.Parse(policy.TrustPolicy, string(text)); err == nil && kinds[kind] != policy.TrustPolicy &&
		strings.Contains(strings.ToLower(string(text)), `"sts:`) {
		problems = append(problems, problem{file, 1, 1, "warning", "This looks like a trust policy: use --kind trust."})
	}
	err = a.Print(map[string][]problem{"problems": problems}, func(w io.Writer) {
		for _, p := range problems {
			severity := ""
			if p.Severity == "warning" {
				severity = "warning: "
			}
			fmt.Fprintf(w, "%s:%d:%d: %s%s\n", p.File, p.Line, p.Column, severity, p.Message)
		}
	})
	if err == nil && wrong && vaultdraft.IsPolicy(string(text)) {
		return errVaultPolicy
	}
	if err == nil && wrong {
		err = fmt.Errorf("%s is not a valid %s policy", file, kind)
	}
	return err
}

// lintPolicy returns the problems in a policy, and whether a node would reject the policy.
func lintPolicy(file string, kind policy.Kind, text string) (problems []problem, wrong bool) {
	document, err := policy.Parse(kind, text)
	if syntax, ok := errors.AsType[*policy.SyntaxError](err); ok {
		return []problem{{file, syntax.Line, syntax.Column, "error", syntax.Message}}, true
	}
	problems = []problem{}
	faults := document.Faults()
	for _, w := range policy.Lint(document, vocabulary.All()) {
		severity := "warning"
		if slices.Contains(faults, w.Message) {
			severity = "error"
		}
		problems = append(problems, problem{file, w.Line, w.Column, severity, w.Message})
	}
	return problems, faults != nil
}
