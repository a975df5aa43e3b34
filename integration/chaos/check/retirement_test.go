package check

import (
	"slices"
	"testing"
)

func TestRetirementsAcrossARejoin(t *testing.T) {
	for name, c := range map[string]struct {
		Retirement
		want []Rule
	}{
		"repeated":                     {Retirement{Old: 2, Now: 2}, nil},
		"repeated, and open":           {Retirement{Old: 2, Now: 2, Open: true}, []Rule{Merged}},
		"only reported":                {Retirement{Old: 2, Named: true, Open: true}, []Rule{Rejoined}},
		"retired by nobody":            {Retirement{Now: 2}, []Rule{Kept}},
		"up to the version in use":     {Retirement{Old: 5, Now: 3, Named: true, Open: true}, nil},
		"up to the shared version":     {Retirement{Old: 5, Now: 2, Named: true, Open: true}, nil},
		"the version in use":           {Retirement{Old: 4, Now: 4}, []Rule{Kept}},
		"the rest is not named":        {Retirement{Old: 5, Now: 3, Open: true}, []Rule{Rejoined}},
		"the rest is not open":         {Retirement{Old: 5, Now: 3, Named: true}, []Rule{Merged}},
		"the survivors retired it too": {Retirement{Old: 4, New: 5, Now: 5}, nil},
		"a conflict is listed":         {Retirement{Old: 4, New: 5, Now: 5, Open: true}, nil},
		"the survivors' is lost":       {Retirement{Old: 2, New: 5, Now: 2}, []Rule{Rejoined}},
	} {
		c.Shared = 2
		c.Survived = 3
		c.Decrypts = map[int]bool{}
		for version := 1; version <= 5; version++ {
			c.Decrypts[version] = version >= c.Now
		}

		h := History{Retirements: []Retirement{c.Retirement}}
		var got []Rule
		for _, v := range h.Check() {
			got = append(got, v.Rule)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got the violations %v, want %v", name, got, c.want)
		}
	}
}
