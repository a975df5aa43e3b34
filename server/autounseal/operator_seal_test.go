package autounseal

import (
	"testing"

	"github.com/lockstep-kms/lockstep/storage"
)

func TestHeld(t *testing.T) {
	var off storage.OperatorSeal // a node that is down while the cluster is sealed
	a, b := Seal(true, 1000)(off), Seal(true, 1003)(off)
	if !a.Node || !a.Cluster || a.At != 1000 {
		t.Fatalf("sealed: %+v", a)
	}
	if got := MergeOperatorSeal(off,
		[][]byte{EncodeOperatorSeal(a), []byte("what"), EncodeOperatorSeal(off)}); !got.Cluster || got.Node {
		t.Errorf("a node that was off knows %+v", got)
	}
	if got := MergeOperatorSeal(off, [][]byte{EncodeOperatorSeal(Seal(false, 1000)(off))}); got != off {
		t.Errorf("another node was sealed alone: %+v", got)
	}
	// Key shares unseal b, whose clock is behind. Node a still waits for its own shares, but the node that was down
	// does not.
	b = Unseal(900)(b)
	if b.Node || b.Cluster || b.At != 1004 {
		t.Fatalf("unsealed: %+v", b)
	}
	if got := MergeOperatorSeal(off, [][]byte{EncodeOperatorSeal(a), EncodeOperatorSeal(b)}); got.Cluster {
		t.Errorf("after that a node that was off knows %+v", got)
	}
	if got := MergeOperatorSeal(a, [][]byte{EncodeOperatorSeal(b), EncodeOperatorSeal(off)}); !got.Node || got.Cluster {
		t.Errorf("after that a node that was sealed knows %+v", got)
	}
	// Weeks later, a node returns that has been down since it was sealed. Its outdated state must not block anyone.
	if got := MergeOperatorSeal(b, [][]byte{EncodeOperatorSeal(a), EncodeOperatorSeal(b)}); got != b {
		t.Errorf("an old word counts: %+v", got)
	}
	if got := Seal(true, 1)(b); got.At <= b.At {
		t.Errorf("sealed again: %+v", got)
	}
	if got := Unseal(5)(off); got != off {
		t.Errorf("an ordinary unseal: %+v", got)
	}
}
