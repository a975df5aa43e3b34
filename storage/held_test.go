package storage

import (
	"os"
	"path/filepath"
	"testing"
)

func TestHold(t *testing.T) {
	path := t.TempDir()
	reopened := func(want Held) {
		t.Helper()
		d, err := Open(path)
		if err != nil {
			t.Fatal(err)
		}
		if got := d.Held(); got != want {
			t.Errorf("after a restart %+v, want %+v", got, want)
		}
		if err := d.Close(); err != nil {
			t.Fatal(err)
		}
	}
	reopened(Held{})
	for _, h := range []Held{{Node: true}, {Node: true, Cluster: true, At: 5}, {At: 7}} {
		d, err := Open(path)
		if err != nil {
			t.Fatal(err)
		}
		write := d.Hold(func(Held) Held { return h })
		if d.Held() != h {
			t.Errorf("%+v, want %+v", d.Held(), h)
		}
		if err := write(); err != nil {
			t.Fatal(err)
		}
		if err := d.Close(); err != nil {
			t.Fatal(err)
		}
		reopened(h)
	}
	if err := os.WriteFile(filepath.Join(path, heldFile), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	reopened(Held{Node: true}) // An unreadable file counts as a hold on the node.
}
