package chaos

import (
	"errors"
	"maps"
	"os"
	"slices"
	"time"
)

// action is what a step does to a node, or through it.
type action func(r *run, n *node, amount int) error

// actions are all that a schedule can name. Those of the careless operator are added from the table slips.
var actions = map[string]action{
	"find-leader": findLeader, // numbers the nodes anew: it is 1
	"mend":        func(r *run, _ *node, _ int) error { return r.mend() },

	"stop": end(Stop), "kill": end(Kill), "power-cut": end(PowerCut), "torn-write": end(TornWrite), "kill-at-answer": end(KillAtAnswer),
	"start":  func(r *run, n *node, _ int) error { n.off = false; return r.tend() },
	"freeze": func(_ *run, n *node, _ int) error { return n.Freeze(true) },
	"thaw":   func(_ *run, n *node, _ int) error { return n.Freeze(false) },

	"cut": func(r *run, n *node, _ int) error { return r.link(Link{Cut: true}, touches(n)) },
	"deafen": func(r *run, n *node, _ int) error {
		return r.link(Link{Cut: true}, func(_, to *node) bool { return to == n })
	},
	"mute": func(r *run, n *node, _ int) error {
		return r.link(Link{Cut: true}, func(from, _ *node) bool { return from == n })
	},
	"delay": func(r *run, n *node, ms int) error {
		return r.link(Link{Delay: time.Duration(ms) * time.Millisecond}, touches(n))
	},
	"loss":  func(r *run, n *node, percent int) error { return r.link(Link{Loss: percent}, touches(n)) },
	"heal":  func(r *run, n *node, _ int) error { return r.link(Link{}, touches(n)) },
	"reset": func(_ *run, n *node, _ int) error { return n.Reset() },

	"cut-link": pair(func(from, to bool) bool { return from && to }), // between the node and the one that the amount names
	"split":    pair(func(from, to bool) bool { return from != to }), // between those two and the rest

	"disk-slow": disk(DiskSlow), "disk-hang": disk(DiskHangs), "disk-low": disk(DiskLow), "disk-full": disk(DiskFull),
	"disk-fail": disk(DiskFailing), "disk-repair": disk(DiskWell),

	"image": takeImage, "empty": empty, "old-copy": oldCopy, "old-image": oldImage, "flip": flip,

	"clock-jump": func(_ *run, n *node, seconds int) error {
		return n.setClock(time.Duration(seconds)*time.Second, n.drift)
	},
	"clock-drift":  func(_ *run, n *node, ppm int) error { return n.setClock(n.skew, ppm) },
	"clock-repair": func(_ *run, n *node, _ int) error { return n.setClock(0, 0) },

	"seal": seal(false), "seal-cluster": seal(true), "bound": setBound, "transfer": transfer, "rekey": rekey,
	"remove": remove, "demote": demote, "replace": replace, "replica": addReplica,
	"upgrade": upgrade, "downgrade": downgrade, "take-level": takeLevel,
	"backup": saveBackup, "restore": rollBack, "lose-all": loseAll, "lose-majority": loseMajority,
	"copy": copyDirectory, "release": release, "merge": merge(noSlip),

	"new-key": newOwnedKey, "rotate-key": onOwnedKey((*run).rotateKey),
	"delete-key": onOwnedKey((*run).deleteKey), "cancel-deletion": onOwnedKey((*run).cancelDeletion),

	"days": daysPass, "days-off": daysOff, "clocks-jump": jumpClocks, "clocks-repair": repairClocks,
}

func findLeader(r *run, _ *node, _ int) error {
	for i, n := range r.seats[:r.schedule.Nodes] {
		if h := n.health.Load(); h != nil && h.Leader {
			r.seats[0], r.seats[i] = n, r.seats[0]
			return nil
		}
	}
	return errSkip
}

func end(how Ending) action {
	return func(r *run, n *node, _ int) error {
		if down, _ := n.Down(); down {
			n.off = true
			return errSkip
		}
		err := r.finish(n, how)
		n.off = n.off || err == nil
		return err
	}
}

func disk(d Disk) action {
	return func(_ *run, n *node, _ int) error {
		if (d == DiskFull || d == DiskFailing || d == DiskHangs) && n.ending == Stop {
			n.ending = Kill // it may end before it can write again, or by the repair
		}
		return n.Disk(d)
	}
}

func (n *node) setClock(skew time.Duration, ppm int) error {
	if skew == n.skew && ppm == n.drift {
		return nil
	}
	err := n.Clock(skew-n.skew, ppm)
	if err == nil {
		n.skew, n.drift = skew, ppm
	}
	return err
}

func touches(n *node) func(from, to *node) bool {
	return func(from, to *node) bool { return from == n || to == n }
}

// pair cuts links by whether their ends are among two nodes.
func pair(cuts func(from, to bool) bool) action {
	return func(r *run, n *node, other int) error {
		if other < 1 || other > len(r.seats) || r.seats[other-1] == n {
			return errSkip
		}
		two := map[*node]bool{n: true, r.seats[other-1]: true}
		return r.link(Link{Cut: true}, func(from, to *node) bool { return cuts(two[from], two[to]) })
	}
}

func (r *run) link(l Link, which func(from, to *node) bool) error {
	for _, from := range r.nodes {
		for _, to := range r.nodes {
			way := [2]int{from.index, to.index}
			if from == to || !which(from, to) || r.links[way] == l {
				continue
			}
			if err := r.world.Link(from.index, to.index, l); err != nil {
				return err
			}
			r.links[way] = l
		}
	}
	return nil
}

// repair ends every fault of the machines and the network.
func (r *run) repair() error {
	err := r.link(Link{}, func(_, _ *node) bool { return true })
	for _, n := range r.nodes {
		n.off = false
		err = errors.Join(err, n.Freeze(false), n.Disk(DiskWell), n.setClock(0, 0))
	}
	return err
}

// spend reports whether a majority keeps its data and its votes without n, and if so counts n out until the cluster is whole again.
// Release 1 does not survive disks that forget.
func (r *run) spend(n *node) bool {
	others := len(r.spent)
	if r.spent[n] {
		others--
	}
	if others >= r.schedule.Nodes/2 || !r.levelTaken(2) {
		return false
	}
	r.spent[n] = true
	return true
}

// damage kills a node, changes its data directory, and leaves it off.
func (r *run) damage(n *node, change func() error) error {
	if !r.spend(n) {
		return errSkip
	}
	n.off = true
	if err := errors.Join(n.Disk(DiskWell), r.halt(Kill, n), r.rescue(n)); err != nil {
		return err
	}
	return change()
}

func empty(r *run, n *node, _ int) error {
	return r.damage(n, func() error { return os.RemoveAll(n.data()) })
}

func takeImage(r *run, n *node, _ int) (err error) {
	// The image of a recovered node would be a cluster of its own.
	if len(r.spent) > r.schedule.Nodes/2 || !r.levelTaken(2) {
		return errSkip
	}
	n.image, err = n.Image()
	n.outdated = false
	return err
}

// oldCopy puts the image back as new files, as from an archive.
func oldCopy(r *run, n *node, _ int) error {
	if n.image == nil {
		return errSkip
	}
	return r.damage(n, func() error { return errors.Join(os.RemoveAll(n.data()), n.image.Put(n.data())) })
}

// oldImage sets the disk back, as with a virtual machine. Only the other nodes' memory can tell.
func oldImage(r *run, n *node, _ int) error {
	if n.image == nil || !n.outdated {
		return errSkip
	}
	return r.damage(n, func() error { return n.image.Put(n.data()) })
}

// flip changes one bit of one file, in a part that is not blank.
func flip(r *run, n *node, _ int) error {
	rng := newRand(r.schedule.Seed, 3) // the same bit when other steps are dropped
	return r.damage(n, func() error {
		files, err := ReadFiles(n.data())
		names := slices.DeleteFunc(slices.Sorted(maps.Keys(files)), func(name string) bool { return len(files[name]) == 0 || name == "lock" })
		if err != nil || len(names) == 0 {
			return err
		}
		name := pick(rng, names...)
		content := files[name]
		at, bit := rng.IntN(len(content)), rng.IntN(8)
		for tries := 0; content[at] == 0 && tries < 20; tries++ {
			at = rng.IntN(len(content))
		}
		content[at] ^= 1 << bit
		r.say("bit %d of byte %d of %s is flipped", bit, at, name)
		return files.Put(n.data())
	})
}
