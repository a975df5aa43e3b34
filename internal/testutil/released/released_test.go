package released

import (
	"testing"
)

func TestBroken(t *testing.T) {
	then := []string{"GET /a", "GET /a has: x y", "GET /a needs: x y", "x is from: 1 to 10", "y is from: 0 to any", "x is 1: yes"}
	for name, c := range map[string]struct {
		now    []string
		broken int
	}{
		"the same":     {then, 0},
		"more":         {append([]string{"GET /b"}, then...), 0},
		"wider":        {[]string{"GET /a", "GET /a has: x y z", "GET /a needs: x", "x is from: 0 to any", "y is from: 0 to any", "x is 1: yes"}, 0},
		"needs none":   {[]string{"GET /a", "GET /a has: y x", "GET /a needs: -", "x is from: 1 to 11", "y is from: 0 to any", "x is 1: yes"}, 0},
		"one is gone":  {then[1:], 1},
		"all narrower": {[]string{"GET /a", "GET /a has: x z", "GET /a needs: z", "x is from: 2 to 10", "y is from: 0 to 9", "x is 1: no"}, 5},
		"nothing":      {nil, 6},
	} {
		if got := BrokenPromises(then, c.now); len(got) != c.broken {
			t.Errorf("%s: %q", name, got)
		}
	}
	if got := BrokenPromises([]string{Range("x", 1, 10)}, []string{Range("x", 1, 9)}); len(got) != 1 {
		t.Errorf("a lower upper bound: %q", got)
	}
}
