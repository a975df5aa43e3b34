package storage

import (
	"os"
	"path/filepath"
	"testing"
)

func TestHold(t *testing.T) {
	path := t.TempDir()
	reopened := func(want OperatorSeal) {
		t.Helper()
		d, err := Open(path)
		if err != nil {
			t.Fatal(err)
		}
		if got := d.OperatorSeal(); got != want {
			t.Errorf("after a restart %+v, want %+v", got, want)
		}
		if err := d.Close(); err != nil {
			t.Fatal(err)
		}
	}
	reopened(OperatorSeal{})
	for _, h := range []OperatorSeal{{Node: true}, {Node: true, Cluster: true, At: 5}, {At: 7}} {
		d, err := Open(path)
		if err != nil {
			t.Fatal(err)
		}
		write := d.UpdateOperatorSeal(func(OperatorSeal) OperatorSeal { return h })
		if d.OperatorSeal() != h {
			t.Errorf("%+v, want %+v", d.OperatorSeal(), h)
		}
		if err := write(); err != nil {
			t.Fatal(err)
		}
		if err := d.Close(); err != nil {
			t.Fatal(err)
		}
		reopened(h)
	}
	if err := os.WriteFile(filepath.Join(path, operatorSealFile), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	reopened(OperatorSeal{Node: true, Damaged: true}) // An unreadable file counts as a seal of the node.
}
