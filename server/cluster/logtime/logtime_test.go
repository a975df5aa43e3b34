package logtime

import (
	"testing"
	"time"
)

func TestClockMedian(t *testing.T) {
	const day = int64(24 * time.Hour / time.Millisecond)
	voters := []string{"a", "b", "c"}
	for _, tt := range []struct {
		name  string
		walls map[string]int64
		want  int64
	}{
		{"nobody: log time runs on", nil, 1000 + 10},
		{"no majority", map[string]int64{"a": 40 * day}, 1000 + 10},
		{"agreeing", map[string]int64{"a": 5000, "b": 5002, "c": 5001}, 5001},
		{"leader ahead", map[string]int64{"a": 5000 + 40*day, "b": 5002, "c": 5001}, 5002},
		{"two of three, one ahead", map[string]int64{"a": 5000 + 40*day, "b": 5002}, 5002},
		{"one behind", map[string]int64{"a": 5000, "b": 5002, "c": 5000 - 40*day}, 5000},
		{"a stranger ahead", map[string]int64{"a": 5000, "b": 5002, "x": 5000 + 40*day}, 5000},
	} {
		c := New(1000, 0)
		now := 10 * time.Millisecond
		for id, wall := range tt.walls {
			c.Note(id, Sample{Wall: wall, Boot: now})
		}
		if got := c.Median(voters, now); got != tt.want {
			t.Errorf("%s: median %d, want %d", tt.name, got, tt.want)
		}
	}
	c := New(1000, 0)
	c.Note("a", Sample{Wall: 9000, Boot: 0})
	c.Note("b", Sample{Wall: 9000, Boot: 0})
	first := c.Next(voters, 0)
	c.Note("a", Sample{Wall: 2000, Boot: time.Second})
	c.Note("b", Sample{Wall: 2000, Boot: time.Second})
	if second := c.Next(voters, time.Second); first != 9000 || second != 9000 {
		t.Errorf("stamps %d, %d: they went back", first, second)
	}
	if c.JumpedAt != time.Second {
		t.Errorf("the jump was noticed at %v", c.JumpedAt)
	}
	if got := c.Median(voters, time.Second+maxSampleAge+time.Second); got != 2000+maxSampleAge.Milliseconds()+1000 {
		t.Errorf("without fresh samples the last median does not run on: %d", got)
	}
	if c.Due(voters, time.Second, 2000) != true || c.Due(voters, time.Second, 2001) != false {
		t.Error("due does not ask the majority")
	}
}

func TestOnlyAMajorityMovesTheMedianBack(t *testing.T) {
	const now, behind = 1_000_000_000, 5000
	voters := []string{"a", "b", "c"}
	c := New(now, 0)
	c.Note("a", Sample{Wall: now})
	c.Note("b", Sample{Wall: behind})
	if got := c.Next(voters, 0); got != now {
		t.Errorf("one clock behind and one away: %d", got)
	}
	c.Note("c", Sample{Wall: behind})
	if got := c.Next(voters, 0); got != behind {
		t.Errorf("two clocks behind: %d", got)
	}
}
