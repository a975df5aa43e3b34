package check

import (
	"testing"
	"time"
)

func TestObjects(t *testing.T) {
	call := func(at time.Duration, v Verb, id string, o Outcome) ObjectCall {
		return ObjectCall{Op{Object: "name", Verb: v, Outcome: o, Begin: at, End: at + 1}, id}
	}
	hide, unhide, miss := call(20, Hide, "a", Done), call(30, Unhide, "a", Done), call(50, Locate, "", Refused)
	rival, garbled := call(40, Register, "b", Done), call(40, Get, "a", Done)
	garbled.Value = "another"
	restore := []Op{{Verb: Backup, Outcome: Done}, {Verb: Restore, Outcome: Done, Begin: 15, End: 16}}
	for name, c := range map[string]struct {
		History
		want Rule
	}{
		"a miss":         {History{ObjectCalls: []ObjectCall{miss}}, Found},
		"a miss by id":   {History{ObjectCalls: []ObjectCall{call(50, Get, "a", Refused)}}, Found},
		"destroyed":      {History{ObjectCalls: []ObjectCall{hide, miss}}, ""},
		"brought back":   {History{ObjectCalls: []ObjectCall{hide, unhide, miss}}, Found},
		"destroyed late": {History{ObjectCalls: []ObjectCall{call(20, Hide, "a", Unknown), unhide, miss}}, ""},
		"rolled back":    {History{ObjectCalls: []ObjectCall{miss}, Ops: restore}, ""},
		"never merged":   {History{FinalObjects: map[string]string{}, Ops: restore}, Kept},
		"a taken name":   {History{ObjectCalls: []ObjectCall{rival}}, Linearizable},
		"a freed name":   {History{ObjectCalls: []ObjectCall{hide, rival}}, ""},
		"a merged name":  {History{FinalObjects: map[string]string{"a": "name", "b": "name"}}, Linearizable},
		"another value":  {History{ObjectCalls: []ObjectCall{garbled}}, Linearizable},
	} {
		c.ObjectCalls = append([]ObjectCall{call(10, Register, "a", Done)}, c.ObjectCalls...)
		if c.FinalObjects == nil {
			c.FinalObjects = map[string]string{"a": "", "b": ""}
		}
		if got := append(c.Check(), Violation{}); got[0].Rule != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
