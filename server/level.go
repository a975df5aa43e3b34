package server

import (
	"context"
	"time"

	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/cluster"
	"github.com/lockstep-kms/lockstep/server/kmserr"
)

// Level implements service.Cluster.
func (n *node) Level(ctx context.Context) *kms.LevelAnswer { return levelAnswer(n.cluster.Levels(ctx)) }

// TakeLevel implements service.Cluster.
func (n *node) TakeLevel(ctx context.Context) (uint64, error) {
	index, err := n.cluster.TakeLevel(ctx)
	return index, kmserr.From(err)
}

// HoldLevel implements service.Cluster.
func (n *node) HoldLevel(ctx context.Context, hold bool) (uint64, error) {
	index, err := n.cluster.HoldLevel(ctx, hold)
	return index, kmserr.From(err)
}

func levelAnswer(s cluster.Levels) *kms.LevelAnswer {
	a := &kms.LevelAnswer{Taken: s.Level, Next: s.Next, Held: s.Held, WaitingFor: s.Waiting, Reason: s.Reason, GoingBack: level.GoingBack(s.Level)}
	if s.Due != 0 {
		due := time.UnixMilli(s.Due).UTC()
		a.Due = &due
	}
	return a
}
