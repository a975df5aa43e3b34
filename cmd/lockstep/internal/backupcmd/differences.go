package backupcmd

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// This file prints the differences between a backup and the cluster, for restore and merge, and asks whether to
// continue.

// ListDifferences writes a heading and a line for each difference. It writes nothing for an empty list. The parameter
// others counts further differences that the cluster did not list.
func ListDifferences(w io.Writer, heading string, all []ceremony.Difference, others int) {
	if len(all) == 0 {
		return
	}
	fmt.Fprintf(w, "\n%s\n", heading)
	for _, d := range all {
		name := "  " + d.What + " " + cli.Cell(d.Name)
		if len(name) > 80 && strings.HasPrefix(d.Name, "arn:") { // An ARN already shows the kind of resource.
			name = "  " + cli.Cell(d.Name)
		}
		if len(name)+len(d.How) < 80 {
			fmt.Fprintln(w, name, cli.Cell(d.How))
		} else {
			fmt.Fprintf(w, "%s\n    %s\n", name, strings.Join(cli.Wrap(cli.Cell(d.How), 76), "\n    "))
		}
	}
	if others > 0 {
		fmt.Fprintf(w, "  and %d more\n", others)
	}
}

// summarizeDifferences lists the first few differences on one line, for an error message.
func summarizeDifferences(all []ceremony.Difference, others int) string {
	const named = 10
	var words []string
	for _, d := range all[:min(len(all), named)] {
		words = append(words, d.What+" "+cli.Cell(d.Name)+" "+cli.Cell(d.How))
	}
	if more := others + len(all) - len(words); more > 0 {
		words = append(words, fmt.Sprintf("%d more", more))
	}
	return strings.Join(words, "; ")
}

// announceBackup describes the backup and the key shares it needs, if the command is running on a terminal.
func (a commands) announceBackup(s *backupSummary) {
	if a.CanAsk() {
		fmt.Fprintf(a.Err, "%s has the cluster's state as of %s, with %s.\nDecrypting it requires %s with\n%s.\n",
			s.File, s.At.Format(time.RFC3339), text.Count(int(s.Keys), "key"),
			text.Plural(s.Shares, "the key share that begins",
				fmt.Sprintf("%d of the %d key shares that begin", s.Threshold, s.Shares)), s.SharePrefix)
	}
}
