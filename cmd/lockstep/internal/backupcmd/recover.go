package backupcmd

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/server/offline"
)

// recoverAnswer is the JSON output of the recover command for one data directory.
type recoverAnswer struct {
	Dir   string `json:"data_dir"`
	Name  string `json:"name"`
	Epoch uint64 `json:"epoch"`
	Term  uint64 `json:"last_term"`
	Last  uint64 `json:"last_index"`
	// Heard is the highest log index that any member had reached, as far as this node knew. It is at least Last.
	Heard   uint64    `json:"heard_index"`
	Changed time.Time `json:"last_change"`
	Keys    int       `json:"keys"`
	Without []string  `json:"without"` // the voters that the recovery drops from the cluster
	// LeftBehind is the time of a later restore or recovery that this node missed. It is nil if the node knows of none.
	LeftBehind *time.Time `json:"left_behind,omitempty"`
	Recovered  bool       `json:"recovered"`
	OtherSites []string   `json:"nodes_at_other_sites,omitempty"`
	LogLost    bool       `json:"log_lost,omitempty"` // Last is then the end of the snapshot.

	failedOver bool // whether a failover began the epoch
}

// comparedAnswer is the JSON output of the recover command for several data directories.
type comparedAnswer struct {
	Latest      string          `json:"latest"` // the directory with the latest state
	Directories []recoverAnswer `json:"directories"`
}

// Recover returns 'lockstep operator recover'.
func Recover(app *cli.App) *cobra.Command {
	a := commands{app}
	var dirs []string
	var dry, yes bool
	cmd := &cobra.Command{
		Use: "recover --data-dir DIR", Short: "Rebuild the cluster from one stopped node's data directory",
		Args: cobra.NoArgs,
		Long: `Turns a stopped node's data directory into a single-node cluster, with all the keys it contains. Use
this only when a majority of the nodes have permanently lost their disks. If a majority of the data directories still
exist, restart the nodes with those directories instead, which loses no data. If a node still runs or can be started,
use 'lockstep operator failover --unseal' instead. If your nodes are assigned to sites, the equivalent is
'lockstep operator site failover SITE --unseal'.

  1. Stop all nodes. Move every data directory away and keep it. Do not delete any of them.
  2. Find the directory with the latest state by passing all the directories to this command with --dry-run.
     To compare the records in two directories, run 'lockstep operator fsck DIR --compare OTHER'.
  3. Copy the directory with the latest state back to its node, and run this command on the copy. Then start and
     unseal the node.
  4. Start the other nodes with empty directories: they join as new members. A node that still has its old
     directory reports that it was left behind, and refuses requests.

The recovered cluster lacks any writes that were not replicated to this node. A recovered node refuses to start if it
can reach other members that have a leader, because the cluster then still has a quorum.

The recovery puts pending key deletions on hold, because the lost writes may have cancelled some of those deletions.
First merge the directories that you kept, with 'lockstep operator snapshot merge DIR --repeat-revocations'. Then
resume the deletions with 'lockstep operator snapshot release'. 'lockstep doctor' warns about each node that did not
take part in the recovery. To clear the warning for a node, first merge its data, or abandon the data with
'lockstep operator rejoin --give-up NAME'. Then replace the node or remove it ('lockstep operator remove NAME').

In the output, LAST INDEX is the index of the newest Raft log entry in the directory. HEARD OF is the highest index
that this node knew to exist on any member. The cluster may have had later entries that were unknown to this node.`,
		Example: `  lockstep operator recover --dry-run --data-dir /kept/kms1 --data-dir /kept/kms2
  lockstep operator recover --data-dir /var/lib/lockstep/data`,
		RunE: func(*cobra.Command, []string) error {
			switch {
			case len(dirs) == 0:
				return cli.UsageErrorf("--data-dir is required: specify the data directory of the stopped node")
			case len(dirs) > 1 && !dry:
				return cli.UsageErrorf("only one directory can be recovered; use --dry-run to find the one with the " +
					"latest state")
			case len(dirs) > 1:
				return a.printLatest(dirs)
			}
			answer, err := a.inspectDataDir(dirs[0])
			if err != nil {
				return err
			}
			a.warnOfOtherSites(answer)
			if !dry {
				if err := a.confirmRecovery(answer, yes); err != nil {
					return err
				}
				_, done, err := offline.Recover(dirs[0], true)
				if err != nil {
					return err
				}
				answer.Epoch, answer.LeftBehind, answer.Recovered = done.Epoch, nil, true
			}
			return a.Print(answer, func(w io.Writer) {
				cli.Pairs(w, "NODE", answer.Name, "LAST TERM", fmt.Sprint(answer.Term), "LAST INDEX", fmt.Sprint(answer.Last), "HEARD OF", fmt.Sprint(answer.Heard),
					"LAST CHANGE", answer.Changed, "KEYS", fmt.Sprint(answer.Keys), "WITHOUT", strings.Join(answer.Without, ", "))
				cli.Row(w, "LOST", answer.describeLoss())
				cli.NonZeroPairs(w, "LEFT BEHIND SINCE", answer.LeftBehind)
				if answer.Recovered {
					cli.Row(w, "NEXT", "start and unseal this node. On the others, move the old data directories "+
						"away and keep them, then start and unseal those nodes")
					cli.Row(w, "THEN", a.Aim("run 'lockstep doctor' to see which data directories to merge"))
					cli.Row(w, "THEN", a.Aim("run 'lockstep operator snapshot release' to resume deletions"))
					cli.Row(w, "THEN", "restart the Vault clients that log in: their tokens are no longer valid")
				}
			})
		},
	}
	f := cmd.Flags()
	f.StringArrayVar(&dirs, "data-dir", nil, "data directory of the stopped node; with --dry-run, repeat the flag to "+
		"compare directories")
	f.BoolVar(&dry, "dry-run", false, "only show what the directory contains")
	f.BoolVar(&yes, "yes", false, "do not ask for confirmation")
	return cmd
}

// inspectDataDir describes the state in a data directory without changing it.
func (a commands) inspectDataDir(dir string) (recoverAnswer, error) {
	kept, found, err := offline.Recover(dir, false)
	if err != nil {
		return recoverAnswer{}, err
	}
	r := recoverAnswer{Dir: dir, Name: found.Name, Epoch: found.Epoch, Term: found.Term, Last: kept.Last,
		Heard:   max(kept.Last, found.HighestApplied),
		Changed: kept.Changed(), Keys: kept.Keys(), Without: append([]string{}, found.OtherVoters...)}
	a.warnOfDamage(dir, kept)
	r.LogLost = kept.LogLost
	r.OtherSites, r.failedOver = kept.AtOtherSites(found.Name), kept.FailedOver()
	if found.LatestEpoch > found.Epoch {
		since := offline.EpochTime(found.LatestEpoch)
		r.LeftBehind = &since
	}
	return r, nil
}

// describeLoss describes the changes that a recovery from this directory would lose.
func (r recoverAnswer) describeLoss() string {
	if r.LogLost {
		return fmt.Sprintf("all changes after index %d; their number is unknown, because the log is lost", r.Last)
	}
	if r.Heard > r.Last {
		return fmt.Sprintf("the changes after index %d; the cluster reached at least index %d", r.Last, r.Heard)
	}
	return fmt.Sprintf("any changes after index %d; this node knows of no such changes", r.Last)
}

// isLater reports whether r has a later state than s. Within one epoch, the logs are compared as in a Raft election.
// A restore or recovery starts a new epoch, and logs of different epochs can be compared only by the time of their
// last change.
func (r recoverAnswer) isLater(s recoverAnswer) bool {
	if r.Epoch != s.Epoch {
		return r.Changed.After(s.Changed)
	}
	return r.Term > s.Term || r.Term == s.Term && r.Last > s.Last
}

// latestOf returns the directory with the latest state. A failover supersedes all earlier epochs, even if the site that
// it left behind kept running.
func latestOf(all []recoverAnswer) (best *recoverAnswer) {
	for _, r := range all {
		superseded := slices.ContainsFunc(all, func(s recoverAnswer) bool { return s.failedOver && s.Epoch > r.Epoch })
		if !superseded && (best == nil || r.isLater(*best)) {
			best = &r
		}
	}
	return best
}

// printLatest prints which of several data directories has the latest state.
func (a commands) printLatest(dirs []string) error {
	var all comparedAnswer
	for _, dir := range dirs {
		r, err := a.inspectDataDir(dir)
		if err != nil {
			return fmt.Errorf("%s: %w", dir, err)
		}
		all.Directories = append(all.Directories, r)
	}
	best := latestOf(all.Directories)
	a.warnOfOtherSites(*best)
	if slices.ContainsFunc(all.Directories, func(r recoverAnswer) bool { return r.Epoch != best.Epoch }) {
		fmt.Fprintln(a.Err, "Each directory may have keys that the others lack: keep and merge them all.")
	}
	all.Latest = best.Dir
	return a.Print(all, func(w io.Writer) {
		cli.Row(w, "DATA DIRECTORY", "NODE", "EPOCH", "LAST TERM", "LAST INDEX", "HEARD OF", "LAST CHANGE", "KEYS")
		for _, r := range all.Directories {
			cli.Row(w, r.Dir, r.Name, r.Epoch, r.Term, r.Last, r.Heard, r.Changed, r.Keys)
		}
		cli.Row(w, "")
		cli.Row(w, "LATEST", all.Latest)
	})
}

func (a commands) warnOfOtherSites(r recoverAnswer) {
	if len(r.OtherSites) > 0 {
		fmt.Fprintf(a.Err, "Nodes at other sites: %s\n"+
			"If they are only cut off, this recovery will shut them down when they reconnect.\n"+
			"If any site still runs, see 'lockstep operator site failover --help'.\n", strings.Join(r.OtherSites, ", "))
	}
}

// confirmRecovery asks the user to confirm by typing the node's name. It does not ask with --yes or without a terminal.
// A cluster with several sites is never recovered unconfirmed, because the others may only be cut off.
func (a commands) confirmRecovery(r recoverAnswer, yes bool) error {
	if len(r.OtherSites) > 0 && !yes && !a.CanAsk() {
		return errors.New("nothing was changed: make sure that all nodes are down, and add --yes")
	}
	if yes || !a.CanAsk() {
		return nil
	}
	typed, err := a.Ask(fmt.Sprintf("Node %s becomes a cluster of its own, with %s, as of index %d.\nData stored "+
		"only on %s is lost: %s.\nType %s to continue: ",
		r.Name, text.Count(r.Keys, "key"), r.Last, strings.Join(r.Without, ", "), r.describeLoss(), r.Name))
	if err != nil {
		return err
	}
	if typed != r.Name {
		return errors.New("nothing was changed")
	}
	return nil
}
