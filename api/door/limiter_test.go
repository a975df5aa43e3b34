package door

import "testing"

func TestGate(t *testing.T) {
	g := NewLimiter(2)
	for i, want := range []bool{true, true, false, false} {
		if g.Acquire() != want {
			t.Errorf("attempt %d: entered is %v", i+1, !want)
		}
	}
	g.Release()
	if !g.Acquire() || g.Acquire() {
		t.Error("one enters for one that left")
	}
}
