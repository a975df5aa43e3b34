package consensus

import (
	"path/filepath"
	"testing"
)

// An older snapshot must not stand in for a damaged one that the log no longer leads to.
func TestReplayNeverReturnsAnOlderState(t *testing.T) {
	t.Parallel()
	for name, entriesAfter := range map[string]int{"empty log": 0, "log with a gap": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := startAlone(t, filepath.Join(t.TempDir(), "data"))
			a.saveAfter(1)
			newer := a.saveAfter(3)
			for range entriesAfter {
				a.write()
			}

			if err := a.entries.DeleteRange(0, newer.Index); err != nil {
				t.Fatal(err)
			}
			a.flip(newer, 0)

			if state, err := a.Replay(); err == nil {
				t.Errorf("got the state at index %d, want an error for lack of index %d", state.Index(), newer.Index)
			}
		})
	}
}
