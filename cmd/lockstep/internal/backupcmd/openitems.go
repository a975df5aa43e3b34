package backupcmd

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// OpenItemCommands says how to close open items.
const OpenItemCommands = `
Accept each open item, repeat its change manually, or dismiss it:
  lockstep operator open-item accept ID...
  lockstep operator open-item dismiss ID...
`

// ListOpenItems prints a heading and the items, if there are any.
func ListOpenItems(w io.Writer, heading string, items []ceremony.OpenItem) {
	if len(items) > 0 {
		fmt.Fprintf(w, "\n%s\n", heading)
	}
	for i, item := range items {
		if i > 0 {
			fmt.Fprintln(w)
		}
		var facts []string
		if item.ID != "" {
			facts = append(facts, "ID "+item.ID)
		}
		if item.Account != "" && (item.ID != "" || !strings.HasPrefix(item.Name, "arn:")) {
			facts = append(facts, "account "+item.Account)
		}
		if item.ID != "" && item.Acceptable {
			facts = append(facts, "can be accepted")
		} else if item.ID != "" {
			facts = append(facts, "repeat manually or dismiss")
		}
		if len(facts) > 0 { // A tenant's text is indented further, so it cannot imitate this line.
			fmt.Fprintf(w, "  %s\n", cli.Cell(strings.Join(facts, ", ")))
		}
		printChange(w, ceremony.Difference{What: item.What, Name: item.Name, How: item.How})
	}
}

// listUnapplied lists each change that the cluster still lacks once. Open repeats Missing in other words, but omits
// dismissed items.
func listUnapplied(w io.Writer, answer *ceremony.MergeSnapshotAnswer) {
	missing := slices.DeleteFunc(slices.Clone(answer.Missing), func(d ceremony.Difference) bool {
		same := func(item ceremony.OpenItem) bool { return item.What == d.What && item.Name == d.Name }
		return slices.ContainsFunc(answer.Open, same)
	})
	listRevocations(w, "REVOKED THERE, BUT NOT HERE", missing, 0)
	heading := "CHANGED THERE, BUT NOT HERE"
	if len(missing) < len(answer.Missing) {
		heading = "CHANGED OR REVOKED THERE, BUT NOT HERE"
	}
	if ListOpenItems(w, heading, answer.Open); answer.OthersOpen > 0 {
		fmt.Fprintf(w, "  and %d more\n", answer.OthersOpen)
	}
}

func isRecorded(item ceremony.OpenItem) bool { return item.ID != "" }

// OpenItemAdvice says what to do after merges of states that were left behind.
func OpenItemAdvice(merges ...ceremony.MergeSnapshotAnswer) string {
	recorded := func(m ceremony.MergeSnapshotAnswer) bool { return slices.ContainsFunc(m.Open, isRecorded) }
	if !slices.ContainsFunc(merges, recorded) {
		return ""
	}
	return OpenItemCommands + "To list them again:\n  lockstep operator open-item list\n"
}
