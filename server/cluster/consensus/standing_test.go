package consensus

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/storage"
	"github.com/lockstep-kms/lockstep/transport"
)

func TestEachWayOfGoingBackIsNoticed(t *testing.T) {
	for name, c := range map[string]struct {
		report progressReport
		forgot bool
	}{
		"the same start":              {progressReport{Starts: 2, Mark: 7, Last: 10}, false},
		"a later start":               {progressReport{Starts: 3, Mark: 8, Last: 10}, false},
		"an earlier start":            {progressReport{Starts: 1, Mark: 7, Last: 10}, true},
		"another start of its number": {progressReport{Starts: 2, Mark: 8, Last: 10}, true},
		"a shorter log":               {progressReport{Starts: 3, Mark: 8, Last: 9}, true},
	} {
		var k progressStore
		if _, unsaved := k.checkPeerProgress("a", progressReport{Starts: 2, Mark: 7, Applied: 10, Last: 10}); !unsaved {
			t.Error("a peer's start need not be saved")
		}
		if a, _ := k.checkPeerProgress("a", c.report); a.Forgot != c.forgot {
			t.Errorf("%s: %+v", name, a)
		}
	}
}

func TestDataLossKeepsItsFirstTimeAndItsHighestStart(t *testing.T) {
	var k progressStore
	if k.recordDataLoss(progressReport{Mark: 1}, 9, 1) || k.doubt() != NoDoubt {
		t.Error("the response to an earlier start raises a doubt")
	}
	if !k.recordDataLoss(progressReport{}, 0, 2) || k.recordDataLoss(progressReport{}, 5, 3) {
		t.Error("the first loss is no news, or the second is")
	}
	k.recordDataLoss(progressReport{}, 4, 4)
	if since, open := k.doubtSince(); !open || since != 2 || k.m.Above != 5 {
		t.Errorf("since %d: %+v", since, k.m)
	}
}

func TestAPeersStartIsAcknowledgedOnlyOnceItIsSaved(t *testing.T) {
	t.Parallel()
	a := startAlone(t, t.TempDir())
	peer := transport.Peer{}
	peer.NodeID = "peer"
	if _, err := a.serveProgressReport(t.Context(), peer, progressReport{Starts: 1}); err != nil {
		t.Error(err)
	}
	a.progress.close()
	for range 2 {
		_, err := a.serveProgressReport(t.Context(), peer, progressReport{Starts: 2})
		if rpc.KindOf(err) != rpc.KindDisk {
			t.Errorf("a start that cannot be saved: %v", err)
		}
	}
}

// While a snapshot is being installed, the state is ahead of Raft's last index. A peer that knows the applied index
// must not conclude that the log has shrunk.
func TestStateAheadOfTheLogIsNoDataLoss(t *testing.T) {
	t.Parallel()
	a := startAlone(t, t.TempDir())
	installed := a.write() + 10
	a.fsm.ApplyBatch([]*raft.Log{{Index: installed, Term: a.CurrentTerm(),
		Data: fsm.EncodeCheckpoint(time.Now().UnixMilli())}})
	a.progress.noteApplied(installed)
	var peer progressStore
	for range 2 {
		report, _, _ := a.reportProgressOnce(t.Context(), raft.Server{Address: "absent"})
		if answer, _ := peer.checkPeerProgress("a", report); answer.Forgot {
			t.Errorf("the report %+v counts as data loss", report)
		}
	}
}

// No other node may remember this one, and without a snapshot nothing else shows the loss.
func TestMemberWithoutATermHasLostData(t *testing.T) {
	for wasMember, want := range map[bool]Doubt{false: NoDoubt, true: DoubtDataLost} {
		log, err := storage.OpenLog(t.TempDir(), storage.LogOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer log.Close()

		k, err := openProgressStore(log, false, wasMember, 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := k.doubt(); got != want {
			t.Errorf("member %v: got the doubt %d, want %d", wasMember, got, want)
		}
	}
}

func TestConfirmationCountsOnlyAfterTheLoss(t *testing.T) {
	k := &progressStore{}
	wantTerm := func(when string, want uint64) {
		t.Helper()
		if _, got := k.standing(); got != want {
			t.Errorf("%s: got the confirmed term %d, want %d", when, got, want)
		}
	}

	k.m.Doubt = DoubtCopied
	k.noteConfirmed(3, 1)
	wantTerm("for a copy", 3)

	k.recordDataLoss(progressReport{}, 1, 10)
	k.noteConfirmed(4, 9)
	wantTerm("before the loss was known", 0)

	k.noteConfirmed(5, 10)
	wantTerm("afterwards", 5)
}
