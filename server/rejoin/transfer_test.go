package rejoin

import (
	"bytes"
	"context"
	"io"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/memory"
	"github.com/lockstep-kms/lockstep/server/offline"
	"github.com/lockstep-kms/lockstep/transport"
)

// largeFormer returns a node that was left behind, and the backup of its state, which has several parts.
func largeFormer(t *testing.T, records int) (*Node, []byte) {
	t.Helper()
	var large []fsm.Write
	for i := range records {
		large = append(large, fsm.Write{Kind: fsm.KindKey, ID: fsm.ID([]byte{byte(i)}), Revision: 1, Term: 1,
			Body: bytes.Repeat([]byte{byte(i)}, 50_000)})
	}
	n, _ := leftBehind(t, large...)
	v, _, err := n.Cluster.LeftBehindState(t.Context())
	check(t, err)

	var backup bytes.Buffer
	check(t, offline.WriteUnsigned(&backup, v, n.Dir.NodeID()))
	return n, backup.Bytes()
}

func TestStateIsWrittenOnceForAllItsParts(t *testing.T) {
	t.Parallel()
	n, want := largeFormer(t, 8)
	written := 0
	n.Record = func(_, _, _ string) { written++ }

	backup, err := n.fetch(t.Context(), n.Name, n.Dir.NodeID())
	check(t, err)
	got, err := io.ReadAll(backup)
	if err != nil || !bytes.Equal(got, want) || written != 1 || len(n.sending.waiting) != 0 {
		t.Errorf("got %d of %d bytes and %v, written %d times, with %d transfers left", len(got), len(want), err,
			written, len(n.sending.waiting))
	}
}

func TestPartsCanBeReadAgainAndInAnyOrder(t *testing.T) {
	t.Parallel()
	n, want := largeFormer(t, 8)
	defer n.Close()
	read := func(offset int) ([]byte, error) {
		return n.serveRead(t.Context(), transport.Peer{}, readRequest{ID: n.Dir.NodeID(), Offset: offset})
	}

	for _, offset := range []int{0, 0, 2 * partSize, partSize, partSize, 7, 0, 0, 3 * partSize, len(want)} {
		got, err := read(offset)
		if err != nil || !bytes.Equal(got, want[offset:min(offset+partSize, len(want))]) {
			t.Errorf("at %d: got %d other bytes and %v", offset, len(got), err)
		}
	}
	if got := len(n.sending.waiting); got > maxCursors {
		t.Errorf("%d transfers wait, want at most %d", got, maxCursors)
	}
	for _, offset := range []int{-1, len(want) + 1} {
		_, err := read(offset)
		wantRefusal(t, err, "outside")
	}
}

func TestRejoinNeedsRoomOnEveryMember(t *testing.T) {
	t.Parallel()
	const mib = 1 << 20
	r := run{Node: &Node{Name: "a", FSM: fsm.New(fsm.Options{})}}
	r.Budgets = func(context.Context) (map[string]memory.Budget, bool) {
		return map[string]memory.Budget{"a": {}, "b": {Hard: 500 * mib}, "c": {Used: 50 * mib, Hard: 115 * mib}}, true
	}
	adding := func(size int64) error {
		return r.checkMembersHaveRoom(t.Context(), &state{node: "old"}, fsm.Load{Lacked: fsm.Size{Bytes: size}})
	}

	check(t, adding(50*mib))
	err := adding(60 * mib)
	wantRefusal(t, err, "192 MiB on node c")
	if strings.Contains(err.Error(), "stop") {
		t.Errorf("got %v, want no advice to stop a node that may have rejoined", err)
	}
}

func TestOnlyUnsharedRecordsNeedMemory(t *testing.T) {
	t.Parallel()
	n, backup := largeFormer(t, 50)
	_, reach, err := n.Cluster.LeftBehindState(t.Context())
	check(t, err)
	n.budget = &memory.Budget{Hard: 5 << 20}
	read := func() error {
		r := run{Node: n, loaded: map[string]*loaded{}}
		o := offer{ID: n.Dir.NodeID(), Reach: reach, Running: true}
		_, err := r.load(t.Context(), &state{node: n.Name, offer: &o})
		return err
	}

	n.FSM = fsm.New(fsm.Options{})
	wantRefusal(t, read(), "needs a memory limit of 64 MiB on node a1")
	wantRefusal(t, read(), "Alternatively, stop node a1, move its data directory aside")

	n.FSM, _, err = archive.LoadStream(bytes.NewReader(backup), fsm.Loading{})
	check(t, err)
	check(t, read())
}
