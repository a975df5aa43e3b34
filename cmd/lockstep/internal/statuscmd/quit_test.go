package statuscmd

import (
	"strings"
	"testing"
)

// TestWaitForKey checks that q and Ctrl-C end the wait, and no other key does.
func TestWaitForKey(t *testing.T) {
	for typed, left := range map[string]string{"x\nqy": "y", "Qz": "z", "a\x03b": "b", "xyz": ""} {
		keys := strings.NewReader(typed)
		waitForKey(keys)
		if got := typed[len(typed)-keys.Len():]; got != left {
			t.Errorf("%q: %q is left", typed, got)
		}
	}
}
