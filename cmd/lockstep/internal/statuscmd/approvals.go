package statuscmd

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/internal/retention"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

func judgeApprovals(ctx context.Context, d *doctor) error {
	if d.Report.Approvals != nil {
		return nil
	}
	// The metrics do not distinguish approvals that are off from those that cannot be read.
	list, err := d.client.ListApprovals(ctx, &ceremony.ListApprovalsRequest{})
	if err != nil {
		return err
	}
	if !list.Enabled {
		d.Report.Warn(status.ApprovalsOff)
		if len(list.Requests) > 0 {
			d.Report.Warn(status.RejectedDeletions, text.Count(len(list.Requests), "rejected deletion"))
		}
		return nil
	}
	s, err := d.clusterStatus(ctx)
	if err != nil {
		return err
	}
	if s.Approvals == nil {
		return errors.New("no node reports the approval status; run 'lockstep approval list'")
	}
	d.Report.JudgeApprovals(s.Approvals)
	return nil
}

// limitedMount matches the exception for a mount. Its wording is a stored format.
var limitedMount = regexp.MustCompile(`\(max_versions (\d+), drop_oldest \w+\): arn:[\w-]+:vault::(\d+):mount/(.+)$`)

const maxMountsNamed = 5

// judgeRetention names the mounts in which one credential can destroy values although approvals are on.
func judgeRetention(ctx context.Context, d *doctor) error {
	if d.Report.Approvals == nil {
		return nil
	}
	list, err := d.client.ListApprovals(ctx, &ceremony.ListApprovalsRequest{Exceptions: true})
	if err != nil {
		return err
	}
	if list.Exceptions == nil {
		return errors.New("the node did not list the exceptions to approval")
	}
	var mounts []string
	for _, item := range list.Exceptions.Items {
		if m := limitedMount.FindStringSubmatch(item); m != nil {
			if m[1] == "0" {
				m[1] = fmt.Sprint(retention.MaxVersions)
			}
			mounts = append(mounts, fmt.Sprintf("%s/ of account %s (%s writes)", m[3], m[2], m[1]))
		}
	}
	if more := len(mounts) - maxMountsNamed; more > 0 {
		mounts = append(mounts[:maxMountsNamed], text.Count(more, "more mount"))
	}
	if len(mounts) > 0 {
		d.Report.Warn(status.UnapprovedRetention, strings.Join(mounts, ", "))
	}
	if list.Exceptions.Count > len(list.Exceptions.Items) {
		d.Report.Skip("further mounts that destroy without approval", "there are too many exceptions to list")
	}
	return nil
}
