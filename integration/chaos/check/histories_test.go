package check

import "testing"

func TestRulesAcrossHistories(t *testing.T) {
	edit := func(action FolderAction, value string) Op {
		return Op{Object: "s", Value: value, Outcome: Done, End: 1, Folder: FolderCall{Action: action, Version: 2}}
	}
	twice := []Op{{Verb: Restore}, edit(PutSecret, "a"), edit(GetVersion, "b")}
	for name, c := range map[string]struct {
		History
		broken bool
	}{
		"two values":       {History{Ops: twice}, true},
		"a name made anew": {History{Ops: append(twice, edit(DestroySecret, ""))}, false},
		"two materials":    {History{KeyVersions: []KeyVersion{{"k", 2, "a"}, {"k", 2, "b"}}}, true},
		"a gap":            {History{KeyVersions: []KeyVersion{{"k", 2, "a"}, {"k", 20_000, "b"}}}, false},
		"missing unnamed":  {History{AfterRejoins: []RevokedRight{{Honoured: true}}}, true},
		"named or holding": {History{AfterRejoins: []RevokedRight{{Honoured: true, Named: true}, {}}}, false},
	} {
		if found := c.findReusedNumber() + c.findSilentRevival(); (found != "") != c.broken {
			t.Errorf("%s: %q", name, found)
		}
	}
}
