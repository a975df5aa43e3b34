package cluster

import (
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/server/cluster/consensus"
)

func TestStallDetectionIgnoresReplicationThatProgresses(t *testing.T) {
	type intake = consensus.Intake
	fixed := func(uint64) (commit, last uint64) { return 10, 11 }
	queuing := func(s uint64) (commit, last uint64) { return 10, 11 + s }
	ahead := func(uint64) (commit, last uint64) { return 500, 501 }
	receiving := func(bytes uint64) intake { return intake{Last: 10, Incoming: int64(bytes)} }
	silent := func(uint64) intake { return receiving(0) }

	for name, row := range map[string]struct {
		leader  func(second uint64) (commit, last uint64)
		voter   func(second uint64) intake
		stalled bool
	}{
		"idle":              {func(uint64) (uint64, uint64) { return 10, 10 }, silent, false},
		"busy":              {func(s uint64) (uint64, uint64) { return s, s + 5 }, silent, false},
		"nothing arrives":   {fixed, silent, true},
		"writes queue up":   {queuing, silent, true},
		"slow link":         {fixed, func(s uint64) intake { return receiving(s << 13) }, false},
		"only heartbeats":   {fixed, receiving, true},
		"failing retries":   {fixed, func(s uint64) intake { return receiving((s % 12) << 13) }, true},
		"voter catches up":  {ahead, func(s uint64) intake { return intake{Last: s} }, false},
		"minority keeps up": {queuing, func(s uint64) intake { return intake{Last: 11 + s} }, true},
	} {
		var p pending
		for s := range uint64(60) {
			now := time.Duration(s) * time.Second
			if commit, last := row.leader(s); p.observe(commit, last, now) {
				p.note("voter", row.voter(s), now)
			}
			if p.isStalled(now) && now < stallAfter {
				t.Errorf("%s: stalled after only %v", name, now)
			}
		}
		if got := p.isStalled(time.Minute); got != row.stalled {
			t.Errorf("%s: got %t after a minute, want %t", name, got, row.stalled)
		}
		p.observe(600, 600, time.Minute)
		if p.isStalled(time.Minute) {
			t.Errorf("%s: still stalled after a commit", name)
		}
	}
}
