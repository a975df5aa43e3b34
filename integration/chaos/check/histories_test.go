package check

import (
	"testing"
	"time"
)

func TestRulesAcrossHistories(t *testing.T) {
	edit := func(action FolderAction, value string) Op {
		return Op{Object: "s", Value: value, Outcome: Done, End: 1, Folder: FolderCall{Action: action, Version: 2}}
	}
	twice := []Op{{Verb: Restore}, edit(PutSecret, "a"), edit(GetVersion, "b")}
	fork := []Failover{{CompleteAt: 2, Begin: 5, Retired: 9, LeftBehind: []string{"old"}}}
	rotated := func(number uint32, at time.Duration) History {
		return History{Failovers: fork,
			KeyVersions: []KeyVersion{{"k", 2, "a", 4, "old", 4}, {"k", number, "b", at, "new", 7}}}
	}
	written := func(at time.Duration) History {
		put := func(node, value string, version int, begin, end time.Duration) Op {
			return Op{Object: "s", Verb: Edit, Node: node, Value: value, Outcome: Done, Begin: begin, End: end,
				Folder: FolderCall{Action: PutSecret, Version: version}}
		}
		return History{Failovers: fork,
			Ops: []Op{put("old", "first", 1, 0, 1), put("old", "a", 2, 4, 4), put("new", "b", 2, at, 7)}}
	}
	for name, c := range map[string]struct {
		History
		broken bool
	}{
		"two values":         {History{Ops: twice}, true},
		"a name made anew":   {History{Ops: append(twice, edit(DestroySecret, ""))}, false},
		"two materials":      {rotated(2, 6), true},
		"a gap":              {rotated(20_000, 6), false},
		"inherited material": {rotated(2, 3), false},
		"a value in each":    {written(6), true},
		"an inherited value": {written(3), false},
		"missing unnamed":    {History{AfterRejoins: []RevokedRight{{Honoured: true}}}, true},
		"named or holding":   {History{AfterRejoins: []RevokedRight{{Honoured: true, Named: true}, {}}}, false},
	} {
		if found := c.findReusedNumber() + c.findSilentRevival(); (found != "") != c.broken {
			t.Errorf("%s: %q", name, found)
		}
	}
}
