package operator

import (
	"context"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// questionStatus is the message type of statusQuestion. See gate.AskMembers.
const questionStatus = 6

// statusQuestion asks a member for its status report.
type statusQuestion struct{}

func (c controls) handleStatusQuestion(_ context.Context, _ *gate.Gate, _ *catalog.View, _ *statusQuestion) (
	any, error) {
	return c.Watch.Report()
}

func (c controls) clusterStatus(ctx context.Context, r *gate.Request, _ *kms.Empty) (any, uint64, error) {
	members, err := r.Cluster.Members(ctx)
	if err != nil {
		return nil, 0, err
	}
	own, err := c.Watch.Report()
	if err != nil {
		return nil, 0, err
	}
	reports := [][]byte{own}
	_, err = gate.AskMembers(r, questionStatus, statusQuestion{}, func(report []byte) bool {
		reports = append(reports, report)
		return true
	})
	if err != nil {
		return nil, 0, err
	}
	return c.Watch.Judge(members, r.Cluster.Sites(ctx), reports), 0, nil
}
