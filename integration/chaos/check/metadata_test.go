package check

import "testing"

func TestChangesAcrossARejoin(t *testing.T) {
	for name, c := range map[string]struct {
		Field
		items  int
		broken bool
	}{
		"applied":                {Field{Old: "on", Now: "on"}, 0, false},
		"without consent":        {Field{Old: "on", Before: "half", Now: "on"}, 0, true},
		"open":                   {Field{Old: "on", Now: "half"}, 1, false},
		"dropped":                {Field{Old: "on", Now: "half"}, 0, true},
		"applied and open":       {Field{Old: "on", Now: "on"}, 1, true},
		"overwritten":            {Field{Old: "on", Before: "on", New: "off", Now: "off"}, 0, false},
		"the survivors' is open": {Field{Before: "half", New: "on", Now: "on"}, 1, true},
		"the survivors' is lost": {Field{Before: "half", New: "on", Now: "half"}, 0, true},
		"a conflict":             {Field{Old: "on", Before: "half", New: "off", Now: "off"}, 1, false},
		"reopened":               {Field{Old: "on", Before: "half", New: "off", Now: "on"}, 0, true},
		"a stronger restriction": {Field{Old: "off", Before: "half", New: "gone", Now: "gone"}, 0, false},
	} {
		c.Values, c.Ordered, c.Base = []string{"gone", "off", "half", "on"}, true, "half"
		h := History{Resources: []Resource{{Fields: []Field{c.Field}, Items: make([]string, c.items),
			Accepted: name == "reopened"}}}
		if found := h.findDroppedChange(); (found != "") != c.broken {
			t.Errorf("%s: %q", name, found)
		}
	}
}
