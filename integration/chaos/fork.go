package chaos

import (
	"context"
	"errors"
	"slices"

	"github.com/lockstep-kms/lockstep/kms"
)

// revertSoleVoter forks the log of the nodes that a failover left behind. Their sole voter acknowledges keys, returns
// from a disk without them, elects itself and makes the given number of changes. Only its replica still has the keys.
func revertSoleVoter(r *run, voter *node, changes int) error {
	old := r.leftBehind()
	if r.schedule.Sites != forkLayout && r.schedule.Sites != unnamedForkLayout || len(old) != 2 || old[0] != voter ||
		voter.index != 0 || slices.ContainsFunc(old, func(n *node) bool { return n.keptDown }) {
		return errSkip
	}
	replica := old[1]
	return r.withUsersPaused(func() error { // The checker allows no loss of their writes.
		r.endDuties(r.now(), anyDuty)
		if err := r.halt(Stop, voter); err != nil {
			return err
		}
		disk, err := ReadFiles(voter.dataDir())
		for i := 0; i < 10 && err == nil; i++ {
			err = r.retryUntilOK("creating a key", func(ctx context.Context) error { return r.ownKeyAt(ctx, replica) })
		}
		replica.keptDown = true
		if err := errors.Join(err, r.halt(Stop, old...)); err != nil {
			return err
		}
		latest, err := ReadFiles(voter.dataDir())
		disk["audit.state"] = latest["audit.state"] // The audit log is not reverted.
		err = errors.Join(err, disk.Put(voter.dataDir()))
		r.world.(Simulation).Fork(voter.name)
		if err == nil { // The first election only reaches the term of the lost keys.
			err = errors.Join(r.awaitChange("electing itself", voter), r.halt(Stop, voter))
		}
		for i := 0; i <= changes && err == nil; i++ {
			err = r.awaitChange("changing the fork", voter)
		}
		// The replica learns of the failover first, so that the voter cannot overwrite its log.
		voter.keptDown, replica.keptDown = true, false
		if err := errors.Join(err, r.halt(Stop, voter), r.setLinks(Link{}, linksOf(replica))); err != nil {
			return err
		}
		return r.awaitFence([]*node{replica})
	})
}

// ownKeyAt creates a key at n, and keeps a ciphertext for the salvage.
func (r *run) ownKeyAt(ctx context.Context, n *node) error {
	at, c := r.users.root.clientFor(n), ciphertext{plaintext: []byte(r.users.uniqueString())}
	if err := newKey(kms.CreateKeyRequest{}, &c.key)(ctx, at); err != nil {
		return err
	}
	a, err := at.Encrypt(ctx, &kms.EncryptRequest{KeyID: c.key, Plaintext: c.plaintext})
	if err == nil {
		c.blob, c.createdAt = a.CiphertextBlob, r.now()
		r.ownedKeys = append(r.ownedKeys, &ownedKey{id: c.key, ciphertexts: []ciphertext{c}})
	}
	return err
}

const forkLayout, unnamedForkLayout = "1+1r+1r", "1/1r/1r"

// forked generates a schedule around revertSoleVoter, whose new log may or may not pass the replica's.
func forked(seed uint64) Schedule {
	a := &siteBuilder{scheduleBuilder: scheduleBuilder{Rand: newRand(seed, 8)}}
	layout := pick(a.Rand, forkLayout, unnamedForkLayout)
	a.place(layout)
	a.addNow("spare-rights", 0, 3)
	a.addSoon("cut-site", a.far())
	a.addNow("revoke-spare", a.near(), 0)
	a.add("failover", a.far())
	a.addSoon("revert-voter", a.near(), pick(a.Rand, 0, 8, 30))
	a.add(pick(a.Rand, "rejoin", "rejoin-twice", "rejoin-interrupted", "rejoin-node-down"), a.far())
	return a.finish(Schedule{Seed: seed, Nodes: a.nodes, Sites: layout})
}
