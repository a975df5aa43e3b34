package auditcmd

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/names"
	"github.com/lockstep-kms/lockstep/kms"
)

// completeFlag is the value of --require-complete.
type completeFlag bool

func (f *completeFlag) addTo(cmd *cobra.Command) {
	cmd.Flags().BoolVar((*bool)(f), "require-complete", false,
		"exit with status 1 unless the result is known to be complete")
}

// check returns an error that lists the gaps, if there are any and the flag is set.
func (f *completeFlag) check(gaps ...string) error {
	if !*f || len(gaps) == 0 {
		return nil
	}
	return errors.New("--require-complete: " + strings.Join(gaps, " "))
}

// checkSearch is check for a search. A silent node fails it even without the flag, because no record says what that
// node would have found.
func (f *completeFlag) checkSearch(silentNodes int, gaps []string) error {
	if silentNodes > 0 && !*f {
		return errors.New("the result is incomplete: " + describeSilence(silentNodes))
	}
	return f.check(gaps...)
}

func describeSilence(nodes int) string {
	return fmt.Sprintf("%d of the nodes did not respond, or could not read all audit files. Run 'lockstep status'.",
		nodes)
}

// searchGaps returns the reasons why a search may have missed records.
func searchGaps(coverage *kms.AuditCoverage, silentNodes int) []string {
	all := names.Gaps(coverage)
	if silentNodes > 0 {
		all = append(all, describeSilence(silentNodes))
	}
	return all
}
