package names

import (
	"fmt"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

// UnknownOutcome explains the error code outcome_unknown in an audit record.
const UnknownOutcome = "The change may or may not have been applied."

// Gaps returns a sentence for each reason why an audit search may lack records, except for silent nodes.
func Gaps(c *kms.AuditCoverage) (all []string) {
	if c == nil {
		return []string{"The server did not check the audit logs for gaps."}
	}
	for _, g := range c.Gaps {
		if g.Reason == kms.AuditGapUnchecked || g.Until == nil {
			all = append(all, fmt.Sprintf("%s did not check its audit log for gaps, because it is still "+
				"reading its files.", g.Node))
			continue
		}
		// Round up, so that a search from this time on is complete.
		until := g.Until.UTC().Add(time.Second).Format(time.RFC3339)
		switch {
		case g.Reason == kms.AuditGapRemoved:
			all = append(all, fmt.Sprintf("%s left the cluster around %s, and was not searched.", g.Node, until))
		case g.Node == "":
			all = append(all, fmt.Sprintf("No node has records from before %s.", until))
		case g.Since == nil:
			all = append(all, fmt.Sprintf("%s lacks records from before %s: its older files were removed, or the "+
				"node was replaced. Check your archive.", g.Node, until))
		default:
			all = append(all, fmt.Sprintf("%s may lack records between %s and %s. Another sink may have them.",
				g.Node, g.Since.UTC().Format(time.RFC3339), until))
		}
	}
	return all
}
