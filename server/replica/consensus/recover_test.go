package consensus

import (
	"testing"

	"github.com/lockstep-kms/lockstep/storage"
)

// TestHeard reads back from the disk how far the furthest member said it was.
func TestHeard(t *testing.T) {
	log, err := storage.OpenLog(t.TempDir(), storage.LogOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	if index, err := heard(log); index != 0 || err != nil {
		t.Errorf("with nothing remembered: %d, %v", index, err)
	}
	k, err := openKeeper(log, 0)
	if err != nil {
		t.Fatal(err)
	}
	k.applied(10)
	k.recall("ahead", recallRequest{Starts: 1, Applied: 30, Last: 31})
	k.recall("behind", recallRequest{Starts: 1, Applied: 5, Last: 5})
	if err := k.save(t.Context()); err != nil {
		t.Fatal(err)
	}
	if index, err := heard(log); index != 30 || err != nil {
		t.Errorf("got %d, %v, want 30", index, err)
	}
}
