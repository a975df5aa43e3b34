package backupcmd

import (
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

func (a commands) snapshotRelease() *cobra.Command {
	var dry, yes, hold bool
	cmd := &cobra.Command{
		Use: "release", Short: "Resume deletions after a restore, recovery, outage or clock jump", Args: cobra.NoArgs,
		Long: `Resumes scheduled key deletions that Lockstep has put on hold. Deletions are put on hold after a
restore, failover or recovery, because a cancellation may have been lost. A deletion is also put on hold if its
date passed while the cluster was stopped or sealed, or during a clock jump. After a restore, key rotations and
scheduled backups are also on hold. The same events that pause key deletions also pause the erasure of destroyed KMIP
objects.

  1. Make sure that the nodes' clocks are right.
  2. Run this command with --dry-run to list the deletions that are on hold.
  3. To keep a key or KMIP object, run 'lockstep key cancel-deletion KEY', or
     'lockstep kmip restore ID'.
  4. Run this command without --dry-run to resume the remaining deletions.

Keys whose deletion date has passed are destroyed within minutes, so the command asks for confirmation (or requires
--yes without a terminal). If incorrect node clocks moved the cluster's time into the future, the command also
corrects the cluster's time.

Someone may already have cancelled a deletion that the cluster still lists. The only record of that cancellation may
be in a newer backup, or on a node that missed a failover or recovery. Merge those backups or rejoin those nodes
before you resume deletions. Until then, use --hold-deletions: it resumes backups and rotations, but puts every
pending deletion on hold, including those that were not held before.`,
		Example: `  lockstep operator snapshot release --dry-run
  lockstep operator snapshot release --hold-deletions
  lockstep operator snapshot release`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := a.Connect()
			if err != nil {
				return err
			}
			q := &ceremony.ReleaseRequest{DryRun: dry, Destroy: yes && !hold, HoldDeletions: hold}
			answer, err := c.Release(cmd.Context(), q)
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
			return a.Print(answer, func(w io.Writer) { printReleaseResult(w, answer, hold) })
		},
	}
	cmd.Flags().BoolVar(&dry, "dry-run", false, "list the deletions that are on hold, without resuming them")
	cmd.Flags().BoolVar(&yes, "yes", false, "confirm the destruction of keys whose deletion date has passed")
	cmd.Flags().BoolVar(&hold, "hold-deletions", false, "resume backups and key rotations, but hold pending deletions")
	return cli.Calls(cmd, "Release")
}

// confirmRelease asks the user to confirm the keys that would be destroyed immediately. Without a terminal, it prints
// them and returns an error.
func (a commands) confirmRelease(answer *ceremony.ReleaseAnswer) error {
	if !a.CanAsk() {
		if err := a.Print(answer, func(w io.Writer) { printReleaseResult(w, answer, false) }); err != nil {
			return err
		}
		return fmt.Errorf("nothing was released: releasing the hold would destroy the material of %s at once; run "+
			"'lockstep key cancel-deletion KEY' for each key that you need, then add --yes",
			text.Count(answer.Passed, "key"))
	}
	var question strings.Builder
	printHeldKeys(&question, answer)
	fmt.Fprintf(&question, "This permanently destroys the material of %s within minutes.\nTo keep a key: lockstep "+
		"key cancel-deletion KEY\n", text.Count(answer.Passed, "key"))
	agreed, err := a.Confirm(question.String(), "continue")
	if err == nil && !agreed {
		err = errors.New("nothing was released")
	}
	return err
}

// printHeldKeys lists the keys whose deletion is held. Each ARN gets its own line, because an ARN fills 80 columns.
func printHeldKeys(w io.Writer, answer *ceremony.ReleaseAnswer) {
	for _, k := range answer.Keys {
		when := "on its date, "
		if k.NeedsApproval {
			when = "only after approval, not before "
		} else if k.Passed {
			when = "at once: its date was "
		}
		fmt.Fprintf(w, "%s\n  %s to be erased %s%s\n", k.ARN, k.What, when, k.Date.UTC().Format(time.RFC3339))
		if k.What == "KMIP object" {
			fmt.Fprintf(w, "  To keep it: lockstep kmip restore %s\n", path.Base(k.ARN))
		}
	}
	if more := answer.Held - len(answer.Keys); more > 0 {
		fmt.Fprintf(w, "and %d more\n", more)
	}
	if answer.Held > 0 || answer.AheadSeconds > 0 {
		fmt.Fprintf(w, "The current time on the nodes is %s.\n", answer.Now.UTC().Format(time.RFC3339))
	}
}

func printHold(w io.Writer, answer *ceremony.ReleaseAnswer) {
	if answer.SetBack {
		fmt.Fprintf(w, "The cluster's time was set back by %v.\n", time.Duration(answer.AheadSeconds)*time.Second)
	}
	fmt.Fprintf(w, "Backups and rotations are not paused. Deletions on hold: %d.\n", answer.Held)
	fmt.Fprintln(w, "After any rejoin or merge, run this command without --hold-deletions.")
}

func printReleaseResult(w io.Writer, answer *ceremony.ReleaseAnswer, hold bool) {
	printHeldKeys(w, answer)
	ahead := time.Duration(answer.AheadSeconds) * time.Second
	switch {
	case ahead == 0:
	case answer.Released:
		fmt.Fprintf(w, "The cluster's time was set back by %v.\n", ahead)
	default:
		fmt.Fprintf(w, "Releasing the hold sets the cluster's time back by %v.\n", ahead)
	}
	switch {
	case answer.Released && slices.ContainsFunc(answer.Keys, func(k ceremony.HeldKey) bool { return k.NeedsApproval }):
		fmt.Fprintln(w, "Released. Deletions that need approval still wait: 'lockstep approval list'.")
	case answer.Released:
		fmt.Fprintln(w, "Rotations and deletions now run on schedule.")
	case answer.Held == 0:
		fmt.Fprintln(w, "This command found no held deletions to release. Nothing was changed.")
	default:
		fmt.Fprintln(w, "Nothing was changed.")
	}
	printPaused(w, answer, hold)
}

// printPaused says how to resume the work that a restore has paused. The first command never resumes a held deletion.
func printPaused(w io.Writer, answer *ceremony.ReleaseAnswer, hold bool) {
	if answer.Paused == nil || !*answer.Paused {
		return
	}
	fmt.Fprint(w, "The restored cluster is waiting for a release. Unless this is a rehearsal,\n"+
		"resume key rotations and any paused backups:\n")
	switch {
	case hold || len(answer.Warnings) > 0:
		fmt.Fprintln(w, "  lockstep operator snapshot release --hold-deletions")
	case answer.Held > 0:
		fmt.Fprintln(w, "  lockstep operator snapshot release --hold-deletions")
		fmt.Fprintln(w, "To resume the deletions too, omit --hold-deletions.")
	default:
		fmt.Fprintln(w, "  lockstep operator snapshot release")
	}
}
