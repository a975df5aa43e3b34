package secret

import (
	"bytes"
	"fmt"
	"testing"
)

func TestLocked(t *testing.T) {
	l, err := NewLocked(100, false)
	if err != nil {
		t.Fatal(err)
	}
	b := l.Bytes()
	if len(b) != 100 || cap(b) != 100 {
		t.Fatalf("len %d, cap %d, want 100 both", len(b), cap(b))
	}
	copy(b, "top secret bytes")
	for _, verb := range []string{"%v", "%+v", "%#v", "%s", "%x", "%d"} {
		if got := fmt.Sprintf(verb, l); got != redacted {
			t.Errorf("%s prints %q", verb, got)
		}
	}
	l.Wipe()
	if !bytes.Equal(b, make([]byte, 100)) {
		t.Error("Wipe left bytes")
	}
	for range 2 {
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if l.Bytes() != nil {
		t.Error("a closed region still has bytes")
	}
	for _, n := range []int{0, -1} {
		if _, err := NewLocked(n, true); err == nil {
			t.Errorf("NewLocked(%d) was allowed", n)
		}
	}
}
