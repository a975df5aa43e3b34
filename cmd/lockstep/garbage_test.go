package main

import "testing"

func TestGarbageFollowsWhatIsScanned(t *testing.T) {
	for name, c := range map[string]struct {
		liveMiB, scannedMiB uint64
		percent             int
	}{
		"before the first collection": {0, 0, 100},
		"few keys":                    {40, 3, 100},
		"many keys":                   {900, 500, 100},
		"keys and secrets":            {1000, 100, 20},
		"secrets":                     {400, 8, 8},
		"very many secrets":           {4000, 40, 5},
	} {
		if got := gcPercent(c.liveMiB<<20, c.scannedMiB<<20, 32<<20); got != c.percent {
			t.Errorf("%s: %d percent, want %d", name, got, c.percent)
		}
	}
}
