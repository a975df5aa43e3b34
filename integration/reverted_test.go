package integration

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/lockstep-kms/lockstep/integration/chaos"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/server/offline"
	"github.com/lockstep-kms/lockstep/storage"
)

// reverted is a cluster whose first two machines have returned to disk images. Only the third has the newest keys.
type reverted struct {
	*rekeying
	others    []*testcluster.Node
	keeper    *testcluster.Node
	processes bool

	ciphertexts         []*kms.EncryptAnswer // one for each key, of either history
	firstLost, lastLost uint64               // indexes of entries that only the keeper has
}

const lostKeys = 30 // enough that a snapshot can end among them

// startReverted returns with all nodes stopped.
func startReverted(t *testing.T, o testcluster.Options) *reverted {
	c := testcluster.Start(t, o)
	r := &reverted{rekeying: &rekeying{t: t, c: c}, others: c.Nodes[:2], keeper: c.Nodes[2], processes: o.Processes}
	waitAnchored(c, r.keeper, c.Nodes...)
	for _, n := range r.others {
		r.addKeys(n, 1)
	}

	var images []chaos.Files
	c.Eventually(30*time.Second, "the disks are still", func(context.Context) error {
		if images = r.readDisks(); !reflect.DeepEqual(images, r.readDisks()) {
			return notYet("a node wrote during the copy")
		}
		return nil
	})

	r.firstLost = r.addKeys(r.keeper, 1)
	r.lastLost = r.addKeys(r.keeper, lostKeys-1)
	r.awaitRemembered()
	r.halt(r.others...)
	check(t, r.keeper.Stop())

	for i, n := range r.others {
		check(t, images[i].Put(n.DataDir()))
	}
	c.EndInvariants()
	return r
}

// awaitRemembered waits until the keeper has stored that the others have applied the entries that they will lose. They
// report that only once a second, and it decides whether they keep their votes after the revert.
func (r *reverted) awaitRemembered() {
	type progress struct {
		Applied uint64 `cbor:"4,keyasint"`
	}
	var stored struct {
		Others []progress `cbor:"7,keyasint"`
	}
	behind := func(p progress) bool { return p.Applied < r.lastLost }
	dir := r.t.TempDir()

	r.c.Eventually(30*time.Second, "the keeper remembers the others' progress", func(context.Context) error {
		files, err := chaos.ReadFiles(filepath.Join(r.keeper.DataDir(), "raft"))
		check(r.t, errors.Join(err, files.Put(dir)))

		log, err := storage.OpenLog(dir, storage.LogOptions{})
		if err != nil { // The keeper wrote during the copy.
			return notYet("%v", err)
		}
		defer log.Close()

		note, err := log.GetNote("lockstep.memory")
		check(r.t, errors.Join(err, cbor.Unmarshal(note, &stored)))
		if len(stored.Others) < len(r.others) || slices.ContainsFunc(stored.Others, behind) {
			return notYet("got %+v, want entry %d for each", stored.Others, r.lastLost)
		}
		return nil
	})
}

// halt kills the nodes if it can, because a leader that stops hands over, and so uses up a term.
func (r *reverted) halt(nodes ...*testcluster.Node) {
	for _, n := range nodes {
		switch {
		case !n.Running():
		case r.processes:
			n.Kill()
		default:
			check(r.t, n.Stop())
		}
	}
}

func (r *reverted) readDisks() (disks []chaos.Files) {
	for _, n := range r.others {
		files, err := chaos.ReadFiles(n.DataDir())
		check(r.t, err)
		disks = append(disks, files)
	}
	return disks
}

// addKeys creates and uses keys at a node, and returns its applied index.
func (r *reverted) addKeys(at *testcluster.Node, count int) uint64 {
	c := r.c.ClientOf(at)
	for range count {
		a, err := c.Encrypt(background(r.t), &kms.EncryptRequest{KeyID: createKey(r.t, c, ""), Plaintext: []byte("x")})
		check(r.t, err)
		r.ciphertexts = append(r.ciphertexts, a)
	}

	h, err := at.Client().Health(background(r.t))
	check(r.t, err)
	return h.AppliedIndex
}

// restartOthers runs the reverted nodes, which take a snapshot whenever they have the given number of new entries.
func (r *reverted) restartOthers(threshold uint64) {
	r.halt(r.others...)

	for _, n := range r.others {
		cfg := n.Config
		cfg.Raft.SnapshotThreshold = threshold
		cfg.Raft.SnapshotInterval = 20 * time.Millisecond
		cfg.Raft.TrailingLogs = 1
		n.Configure(cfg)
		n.Start()
	}

	for _, n := range r.others {
		n.Unseal()
		n.WaitServing()
	}
}

// snapshots returns the last indexes of a node's snapshots.
func (r *reverted) snapshots(n *testcluster.Node) (ends []uint64) {
	files, err := filepath.Glob(filepath.Join(n.DataDir(), "raft", "snapshots", "*"))
	check(r.t, err)

	for _, file := range files {
		var term, index uint64
		if _, err := fmt.Sscanf(filepath.Base(file), "%d-%d-", &term, &index); err == nil {
			ends = append(ends, index)
		}
	}
	return ends
}

// compactPast writes until the logs of the reverted nodes no longer reach back to an index.
func (r *reverted) compactPast(index uint64) {
	r.restartOthers(1)
	for applied := uint64(0); applied <= index; {
		applied = r.addKeys(r.others[0], 1)
	}

	for _, n := range r.others {
		r.c.Eventually(30*time.Second, n.Name+" compacts its log", func(context.Context) error {
			if ends := r.snapshots(n); len(ends) < 2 || slices.Min(ends) <= index {
				r.addKeys(n, 1)
				return notYet("its snapshots end at %v", ends)
			}
			return nil
		})
	}
}

// playFailoverAfterRevert loses a sole voter after its revert. Of the two survivors, the one that has followed the
// voter has the furthest log, and sends its snapshot to the keeper.
func playFailoverAfterRevert(t *testing.T, processes bool) *reverted {
	r := startReverted(t, testcluster.Options{Processes: processes, Config: func(i int, c *config.Node) {
		c.Replica = i > 0
	}})
	r.compactPast(r.lastLost)
	r.addKeys(r.others[1], 1)
	r.halt(r.others[0])

	r.keeper.Start()
	r.wantText(true, "operator failover --yes --addr "+r.others[1].APIAddr, r.keeper.Name)
	return r
}

func TestFailoverAfterARevertKeepsTheLastCopy(t *testing.T) {
	t.Parallel()
	r := playFailoverAfterRevert(t, false)
	r.awaitReason("quarantined", r.keeper)
	r.halt(r.keeper)

	state, err := offline.ReadState(r.keeper.DataDir())
	check(t, err)
	if want := len(r.others) + lostKeys; state.Keys() != want {
		t.Errorf("got %d keys in the directory, want the %d of the first history", state.Keys(), want)
	}
}
