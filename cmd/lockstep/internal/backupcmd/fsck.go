package backupcmd

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/server/offline"
)

// fsckAnswer is the JSON output of fsck.
type fsckAnswer struct {
	Sound     bool           `json:"sound"`
	NodeID    string         `json:"node_id"`
	ClusterID string         `json:"cluster_id"`
	First     uint64         `json:"first_index"`
	Last      uint64         `json:"last_index"`
	Entries   int            `json:"entries"`
	Snapshots []fsckSnapshot `json:"snapshots"`
	Problems  []string       `json:"problems"`
}

type fsckSnapshot struct {
	ID    string `json:"id"`
	Index uint64 `json:"index"`
}

// Fsck returns 'lockstep operator fsck'.
func Fsck(app *cli.App) *cobra.Command {
	a := commands{app}
	var compare string
	cmd := &cobra.Command{
		Use: "fsck DIR", Short: "Check the data directory of a stopped node", Args: cli.Exactly("DIR"),
		Long: `Checks a node's data directory without changing it. It verifies each log entry's checksum and each
snapshot's state digest. It also checks that this release supports every command in the Raft log. The node must be
stopped. No key shares are needed, because nothing is decrypted.

--compare compares the records with those in another data directory, such as that of a quarantined node. It
shows which records exist in only one directory, and which directory has newer versions.`,
		Example: `  lockstep operator fsck /var/lib/lockstep/data
  lockstep operator fsck /var/lib/lockstep/data.kept --compare /var/lib/lockstep/data`,
		RunE: func(_ *cobra.Command, args []string) error {
			if compare != "" {
				return a.compareDataDirs(args[0], compare)
			}
			r, err := offline.Fsck(args[0])
			if err != nil {
				return err
			}
			answer := fsckAnswer{Sound: len(r.Problems) == 0, NodeID: r.NodeID, ClusterID: r.ClusterID, First: r.First, Last: r.Last,
				Entries: r.Entries, Snapshots: []fsckSnapshot{}, Problems: append([]string{}, r.Problems...)}
			for _, s := range r.Snapshots {
				answer.Snapshots = append(answer.Snapshots, fsckSnapshot{ID: s.ID, Index: s.Index})
			}
			err = a.Print(answer, func(w io.Writer) {
				cli.Pairs(w, "NODE ID", r.NodeID, "CLUSTER ID", r.ClusterID,
					"LOG", fmt.Sprintf("%s, %d to %d", text.Count(r.Entries, "entry"), r.First, r.Last),
					"SNAPSHOTS", fmt.Sprint(len(r.Snapshots)))
				for _, p := range r.Problems {
					cli.Row(w, "PROBLEM", p)
				}
			})
			if err == nil && !answer.Sound {
				err = fmt.Errorf("the data directory %s is damaged; problems found: %d; %s", args[0], len(r.Problems),
					r.Advice)
			}
			return err
		},
	}
	cmd.Flags().StringVar(&compare, "compare", "", "data directory of another stopped node")
	return cmd
}

// warnOfDamage reports the damage in a directory whose state could be read nevertheless.
func (a commands) warnOfDamage(dir string, kept offline.State) {
	for _, problem := range kept.Damage {
		a.Say("Warning: " + cli.Cell(dir) + " is damaged: " + problem + ".")
	}
	if len(kept.Damage) > 0 && !kept.LogLost {
		a.Say("The damaged parts are not needed, and the state is complete.")
	}
}

// compareAnswer is the JSON output of fsck --compare.
type compareAnswer struct {
	LastIndex      uint64               `json:"last_index"`
	OtherLastIndex uint64               `json:"other_last_index"`
	Differences    []compareDifferences `json:"differences"`
}

type compareDifferences struct {
	Kind          string `json:"kind"`
	OnlyHere      int    `json:"only_here"`
	OnlyThere     int    `json:"only_there"`
	Newer         int    `json:"newer"`
	Older         int    `json:"older"`
	Contradicting int    `json:"contradicting"`
}

func (a commands) compareDataDirs(dir, other string) error {
	here, err := offline.ReadState(dir)
	if err != nil {
		return err
	}
	there, err := here.ReadOther(other)
	if err != nil {
		return err
	}
	a.warnOfDamage(dir, here)
	a.warnOfDamage(other, there)
	answer := compareAnswer{LastIndex: here.Last, OtherLastIndex: there.Last, Differences: []compareDifferences{}}
	for _, d := range offline.Compare(here, there) {
		answer.Differences = append(answer.Differences, compareDifferences{d.Kind, d.Here, d.There, d.Newer, d.Older, d.Contradicting})
	}
	return a.Print(answer, func(w io.Writer) {
		cli.Pairs(w, "LAST INDEX", fmt.Sprint(here.Last), "OF THE OTHER", fmt.Sprint(there.Last))
		if len(answer.Differences) == 0 {
			cli.Row(w, "RECORDS", "equal")
			return
		}
		cli.Row(w, "")
		cli.Row(w, "KIND", "ONLY HERE", "ONLY THERE", "NEWER HERE", "OLDER HERE", "CONTRADICTING")
		for _, d := range answer.Differences {
			cli.Row(w, d.Kind, d.OnlyHere, d.OnlyThere, d.Newer, d.Older, d.Contradicting)
		}
	})
}
