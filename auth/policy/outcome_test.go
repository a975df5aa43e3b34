package policy

import "testing"

func TestOutcomeOr(t *testing.T) {
	a, b := If("A"), If("B")
	for i, c := range []struct{ left, right, want Outcome }{
		{Never, Never, Never}, {Never, Always, Always}, {Always, Never, Always},
		{a, Always, Always}, {Always, a, Always},
		{a, Never, a}, {Never, a.And(b), a.And(b)},
		{a.And(b), a.And(b), a.And(b)},
		{a, b, If("A or B")},
		{a.And(b), If("C"), If("(A and B) or C")},
	} {
		if got := c.left.Or(c.right); got.Level != c.want.Level || got.String() != c.want.String() {
			t.Errorf("case %d: %v %q, want %v %q", i, got.Level, got, c.want.Level, c.want)
		}
	}
}
