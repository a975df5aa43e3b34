package chaos

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/offline"
)

const revertStep = "revert-others"

// reversion is a cluster of bare nodes in which all but one have returned to disk images, and begun a second history.
// Bare nodes cannot merge, so the robot follows no more advice, and the run ends by reading the directories.
type reversion struct {
	keeper    *node    // has the last copy of the first history
	kept      []string // the records that the first history acknowledged
	overtaken bool     // The second history began in a later term, so the keeper cannot be elected.
}

// Reverted generates a schedule of consensus in which a majority returns to disk images.
func Reverted(seed uint64) Schedule {
	a := &consensusBuilder{scheduleBuilder{Rand: newRand(seed, 11)}}
	a.nodes = pick(a.Rand, 3, 3, 3, 3, 3, 3, 3, 5)
	keeper := a.anyNode()
	pause := func() { a.wait(pick(a.Rand, 100, 2000, 6000)) }
	restart := func(node int) {
		a.add(pick(a.Rand, "stop", "kill", "power-cut", "torn-write"), node)
		pause()
		a.add("start", node)
	}

	pause()
	a.sometimes(2, func() { restart(keeper) }) // It was merely away, and must catch up.
	a.add("image-all", 0)
	pause()
	a.sometimes(5, func() { restart(a.anyNode()) })
	a.add(revertStep, keeper, pick(a.Rand, 0, 0, 10, 40))

	pause()
	a.sometimes(3, func() { restart(1 + keeper%a.nodes) })
	a.sometimes(4, func() { a.addSoon("storm", 0, 1+a.IntN(1_000_000)) })
	a.add("start", keeper)
	for range a.IntN(3) {
		a.sometimes(3, func() { a.add("reset", keeper) })
		a.wait(1500)
		restart(pick(a.Rand, keeper, keeper, a.anyNode()))
	}
	return a.finish(Schedule{Seed: seed, Nodes: a.nodes, Consensus: true})
}

// imageAll ends all faults, and takes an image of every disk at the same moment.
func imageAll(r *run, _ *node, _ int) error {
	if err := mendBareNodes(r, nil, 0); err != nil {
		return err
	}

	for _, n := range r.members() {
		file, link := n.imagedLog()
		if err := errors.Join(takeImage(r, n, 0), os.RemoveAll(link), os.Link(file, link)); err != nil {
			return err
		}
	}
	return nil
}

// imagedLog returns the paths of a node's log, and of a hard link to the file that its image has. Compaction replaces
// that file, and the node would take a younger one for a copy.
func (n *node) imagedLog() (file, link string) {
	return filepath.Join(n.dataDir(), "raft", "raft.db"), n.Dir() + ".imaged"
}

// revertOthers cuts the power, and puts back the images of all nodes but the keeper, which stays off. The others elect
// a leader, and make the given number of additional writes.
func revertOthers(r *run, keeper *node, writes int) error {
	others := where(r.members(), func(n *node) bool { return n != keeper })
	if r.reversion != nil || r.hasSites() || slices.ContainsFunc(others, func(n *node) bool { return n.image == nil }) {
		return errSkip
	}

	r.users.stop()
	defer r.users.do(r.useRecords)
	if err := r.healAll(); err != nil {
		return err
	}
	firstTerm, err := r.writeDurably(keeper)
	if err != nil {
		return err
	}

	if err := r.halt(PowerCut, r.members()...); err != nil {
		return err
	}
	r.world.(Simulation).EndInvariants()
	r.reversion = &reversion{keeper: keeper, kept: r.takeAcknowledged()}
	keeper.keptDown = true
	for _, n := range others {
		file, link := n.imagedLog()
		if err := errors.Join(os.Rename(link, file), n.image.Put(n.dataDir())); err != nil {
			return err
		}
	}

	secondTerm, err := r.writeDurably(others...)
	r.reversion.overtaken = secondTerm > firstTerm
	for i := 0; i < writes && err == nil; i++ {
		err = r.retryUntilOK("writing", func(ctx context.Context) error { return r.writeRecord(ctx, others[0], 1) })
	}
	return err
}

// writeDurably writes at the nodes, and waits until they have stored their applied index, which protects their
// entries. It returns their term.
func (r *run) writeDurably(nodes ...*node) (term uint64, err error) {
	if err := errors.Join(r.awaitRecords("writing", nodes), r.runFor(progressExchangeTime)); err != nil {
		return 0, err
	}

	err = r.onBareNode(nodes[0], func(b *BareNode) error {
		term = b.Status().Term
		return nil
	})
	return term, err
}

// takeAcknowledged returns the acknowledged records, and forgets them.
func (r *run) takeAcknowledged() []string {
	r.mu.Lock()
	defer r.mu.Unlock()

	ids := r.records.acknowledged
	r.records.acknowledged = nil
	return ids
}

// judgeReversion lets the two histories meet without faults. The nodes must report the conflict, and keep both.
func (r *run) judgeReversion() error {
	if err := errors.Join(r.repair(), r.runFor(progressExchangeTime)); err != nil {
		return err
	}

	r.users.stop()
	unnoticed := r.retryUntilOK("reporting the conflict", r.checkConflictReported)
	if err := errors.Join(r.runFor(restartPause), r.halt(Kill, r.members()...)); err != nil {
		return err
	}

	return errors.Join(unnoticed, r.checkStored(r.reversion.kept, r.reversion.keeper),
		r.checkStored(r.takeAcknowledged(), r.members()...))
}

var reportsOldCopies = regexp.MustCompile(`an old copy was put back|may be old copies, so no majority`)

// checkConflictReported returns an error unless a node is quarantined, or says that voters have lost data.
func (r *run) checkConflictReported(context.Context) error {
	if slices.ContainsFunc(r.members(), r.isQuarantined) {
		r.count("reverted quarantined")
		return nil
	}

	for _, n := range r.members() {
		if h := n.health.Load(); h != nil && reportsOldCopies.MatchString(h.Warning) {
			r.count("reverted without-vote")
			return nil
		}
	}
	return errors.New("no node reports that acknowledged writes are missing")
}

func (r *run) isQuarantined(n *node) bool {
	b := r.world.(Simulation).BareNode(n.index)
	return b != nil && b.CheckQuarantine() != nil
}

// checkQuarantine returns an error if a bare node is quarantined, although no leader can lack its entries.
func (r *run) checkQuarantine(n *node) error {
	mayConflict := r.lostNodes[n]
	if r.reversion != nil {
		mayConflict = n == r.reversion.keeper || !r.reversion.overtaken
	}

	if !mayConflict && r.isQuarantined(n) {
		return fmt.Errorf("%s is quarantined, although it has the leader's history%s", n.name, r.describe())
	}
	return nil
}

// checkStored notes a lost write unless each record is in the directory of one of the stopped nodes.
func (r *run) checkStored(ids []string, nodes ...*node) error {
	for _, n := range nodes {
		stored, err := offline.ReadState(n.dataDir())
		if err != nil {
			return err
		}
		ids = slices.DeleteFunc(ids, func(id string) bool {
			_, found := stored.View().Get(fsm.KindSetting, fsm.ID(id))
			return found
		})
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	if len(ids) > 0 {
		r.records.lost = fmt.Sprintf("the last copy of %v is gone from %v", ids, names(nodes))
	}
	return nil
}
