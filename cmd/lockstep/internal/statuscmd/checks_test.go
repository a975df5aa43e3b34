package statuscmd

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/kms"
)

func TestOnlyALastingLackOfQuorumIsAProblem(t *testing.T) {
	for failures, want := range []bool{false, false, true} {
		synctest.Test(t, func(t *testing.T) {
			d := &doctor{Diagnosis: Diagnosis{Report: &status.Report{Writes: true}}}
			calls := 0
			err := d.run(t.Context(), func(context.Context, *doctor) error {
				d.Report.Skip("a part", "of the check")
				if calls++; calls <= failures {
					return kms.Errorf(kms.CodeNoQuorum, "no leader with a quorum was found")
				}
				return nil
			})

			if got := len(d.Report.Of(status.Problem)) > 0; got != want || (err != nil) != want {
				t.Errorf("%d failures: got %q and %v, want a problem: %t", failures, texts(d.Report), err, want)
			}
			if got := d.Report.Unchecked; len(got) != 1 {
				t.Errorf("%d failures: got %q, want one entry", failures, got)
			}
		})
	}
}
