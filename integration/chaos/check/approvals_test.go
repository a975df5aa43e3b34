package check

import "testing"

func TestApprovals(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Approvals)
		want   Rule
	}{
		"approved":          {func(*Approvals) {}, ""},
		"one key twice":     {func(a *Approvals) { a.Signatures[1].Approver = "a" }, Approved},
		"two requests":      {func(a *Approvals) { a.Signatures[1].Request = "other" }, Approved},
		"too few":           {func(a *Approvals) { a.Required = 3 }, Approved},
		"signed too late":   {func(a *Approvals) { a.Signatures[1].At = 9 }, Approved},
		"another item":      {func(a *Approvals) { a.Losses[0].Item = "key-10" }, Approved},
		"a part":            {func(a *Approvals) { a.Losses[0].Item = "key-1/2" }, ""},
		"cancelled":         {func(a *Approvals) { a.Cancellations = []ItemEvent{{Item: "key-1", At: 4}} }, Approved},
		"cancelled earlier": {func(a *Approvals) { a.Cancellations = []ItemEvent{{Item: "key-1", At: 1}} }, ""},
		"used once":         {func(a *Approvals) { a.Uses = a.Losses }, ""},
		"used twice":        {func(a *Approvals) { a.Uses = append(a.Losses, a.Losses...) }, SingleUse},
	} {
		h := History{Approvals: Approvals{Required: 2, Losses: []ItemEvent{{Item: "key-1", At: 5}},
			Signatures: []Signature{{"r", "a", "key-1", 2}, {"r", "b", "key-1", 3}}}}
		c.change(&h.Approvals)
		if got := append(h.Check(), Violation{})[0]; got.Rule != c.want {
			t.Errorf("%s: got %v, want %q", name, got, c.want)
		}
	}
}
