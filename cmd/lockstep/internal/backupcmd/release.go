package backupcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

func (a commands) snapshotRelease() *cobra.Command {
	var dry, yes, hold bool
	cmd := &cobra.Command{
		Use: "release", Short: "Resume deletions after a restore, recovery, outage or clock jump", Args: cobra.NoArgs,
		Long: `Deletions of keys are held when their waiting period proves nothing: after a
restore or a recovery, which may have lost a cancellation, and when their date
passed while the cluster was off or sealed, or the clocks jumped over it. After
a restore, rotations are held, too. Destroyed KMIP objects are held like keys.

  1. Make sure that the nodes' clocks are right.
  2. Run this command with --dry-run: it lists what is held.
  3. Keep what you still need: 'lockstep key cancel-deletion KEY', or
     'lockstep kmip restore ID'.
  4. Run this command. The remaining deletions go on.

Keys whose date has passed are destroyed within minutes, so it asks first, and
without a terminal it needs --yes. If wrong clocks have left the cluster's time
in the future, it also sets that back.

Release deletions only after you have rejoined the nodes left behind, or merged
newer backups: they may contain cancellations. Until then, --hold-deletions
resumes backups and rotations, and holds every deletion that is pending.`,
		Example: `  lockstep operator snapshot release --dry-run
  lockstep operator snapshot release --hold-deletions
  lockstep operator snapshot release`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := a.Connect()
			if err != nil {
				return err
			}
			q := &ceremony.ReleaseRequest{DryRun: dry, Destroy: yes && !hold, HoldDeletions: hold}
			answer, err := releaseHeldDeletions(cmd.Context(), c, q)
			if err != nil {
				return err
			}
			if hold && !dry {
				return a.Print(answer, func(w io.Writer) { printHold(w, answer) })
			}
			for _, warning := range answer.Warnings {
				a.Say("Warning: " + warning + " To hold deletions until then, run " +
					"'lockstep operator snapshot release --hold-deletions'.")
			}
			// The cluster releases the deletions only after the user has confirmed every key that would be destroyed at
			// once. More deletion dates may pass while the user reads the list, so ask until the release succeeds.
			for err == nil && !dry && !answer.Released {
				if err := a.confirmRelease(answer); err != nil {
					return err
				}
				answer, err = c.Release(cmd.Context(), &ceremony.ReleaseRequest{Agreed: answer.List})
			}
			if err != nil {
				return err
			}
			return a.Print(answer, func(w io.Writer) { printReleaseResult(w, answer) })
		},
	}
	cmd.Flags().BoolVar(&dry, "dry-run", false, "only show what is held")
	cmd.Flags().BoolVar(&yes, "yes", false, "let keys whose date has passed be destroyed")
	cmd.Flags().BoolVar(&hold, "hold-deletions", false, "resume only backups and rotations")
	return cli.Calls(cmd, "Release", "ReleaseRestored")
}

// releaseHeldDeletions asks the cluster to resume the held deletions. A node that runs an older version of Lockstep has
// only ReleaseRestored, which cannot list the keys that it would destroy. releaseHeldDeletions therefore falls back to
// ReleaseRestored only if the user gave --yes.
func releaseHeldDeletions(ctx context.Context, c *client.Client, q *ceremony.ReleaseRequest) (*ceremony.ReleaseAnswer,
	error) {
	answer, err := c.Release(ctx, q)
	switch {
	case q.HoldDeletions && (kms.CodeOf(err) == kms.CodeInvalidRequest || kms.CodeOf(err) == kms.CodeNotFound):
		return nil, fmt.Errorf("--hold-deletions needs release 5; give an upgraded node with --addr: %w", err)
	case kms.CodeOf(err) != kms.CodeNotFound:
		return answer, err
	case q.DryRun || !q.Destroy:
		return nil, errors.New("this node runs an earlier release and cannot say what would be destroyed: " +
			"ask an upgraded node, or review 'lockstep key list' and add --yes")
	}
	return &ceremony.ReleaseAnswer{Released: true, Keys: []ceremony.HeldKey{}}, c.ReleaseRestored(ctx)
}

// confirmRelease asks the user to confirm the keys that would be destroyed immediately. Without a terminal, it prints
// them and returns an error.
func (a commands) confirmRelease(answer *ceremony.ReleaseAnswer) error {
	if !a.CanAsk() {
		if err := a.Print(answer, func(w io.Writer) { printReleaseResult(w, answer) }); err != nil {
			return err
		}
		return fmt.Errorf("nothing was released: it would destroy the material of %s at once; keep what you need "+
			"with 'lockstep key cancel-deletion KEY', then add --yes", text.Count(answer.Passed, "key"))
	}
	var question strings.Builder
	printHeldKeys(&question, answer)
	fmt.Fprintf(&question, "This destroys the material of %s within minutes, for good.\n"+
		"To keep a key: lockstep key cancel-deletion KEY\n", text.Count(answer.Passed, "key"))
	agreed, err := a.Confirm(question.String(), "go on")
	if err == nil && !agreed {
		err = errors.New("nothing was released")
	}
	return err
}

// printHeldKeys lists the keys whose deletion is held. Each ARN gets its own line, because an ARN fills 80 columns.
func printHeldKeys(w io.Writer, answer *ceremony.ReleaseAnswer) {
	for _, k := range answer.Keys {
		when := "on its date, "
		if k.Passed {
			when = "at once: its date was "
		}
		fmt.Fprintf(w, "%s\n  %s goes %s%s\n", k.ARN, k.What, when, k.Date.UTC().Format(time.RFC3339))
		if k.What == "KMIP object" {
			fmt.Fprintf(w, "  To keep it: lockstep kmip restore %s\n", path.Base(k.ARN))
		}
	}
	if more := answer.Held - len(answer.Keys); more > 0 {
		fmt.Fprintf(w, "and %d more\n", more)
	}
	if answer.Held > 0 || answer.AheadSeconds > 0 {
		fmt.Fprintf(w, "By the nodes' clocks it is %s.\n", answer.Now.UTC().Format(time.RFC3339))
	}
}

func printHold(w io.Writer, answer *ceremony.ReleaseAnswer) {
	if answer.SetBack {
		fmt.Fprintf(w, "The cluster's time was set back by %v.\n", time.Duration(answer.AheadSeconds)*time.Second)
	}
	fmt.Fprintf(w, "Backups and rotations run on schedule. Deletions on hold: %d.\n", answer.Held)
	fmt.Fprintln(w, "After the rejoin or merge, run this command without --hold-deletions.")
}

func printReleaseResult(w io.Writer, answer *ceremony.ReleaseAnswer) {
	printHeldKeys(w, answer)
	ahead := time.Duration(answer.AheadSeconds) * time.Second
	switch {
	case ahead == 0:
	case !answer.SetBack:
		fmt.Fprintf(w, "The cluster's time stays %v ahead. To set it back, take level 3\n"+
			"('lockstep operator level') and release again.\n", ahead)
	case answer.Released:
		fmt.Fprintf(w, "The cluster's time was set back by %v.\n", ahead)
	default:
		fmt.Fprintf(w, "A release sets the cluster's time back by %v.\n", ahead)
	}
	switch {
	case answer.Released:
		fmt.Fprintln(w, "Rotations and deletions are done when they are due.")
	case answer.Held == 0:
		fmt.Fprintln(w, "No deletion is held. Nothing was changed.")
	default:
		fmt.Fprintln(w, "Nothing was changed.")
	}
}
