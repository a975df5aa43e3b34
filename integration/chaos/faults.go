package chaos

import (
	"errors"
	"maps"
	"os"
	"slices"
	"time"
)

// action performs one step of a schedule. n is the node that the step names, and the meaning of amount depends on the
// action.
type action func(r *run, n *node, amount int) error

// actions holds every action that a schedule can name. An init function adds the actions in which the operator makes a
// mistake (see mistakesByCeremony).
var actions = map[string]action{
	"find-leader": findLeader, // renumbers the nodes so that the leader is node 1
	"mend":        func(r *run, _ *node, _ int) error { return r.healAll() },

	"stop": endNode(Stop), "kill": endNode(Kill), "power-cut": endNode(PowerCut), "torn-write": endNode(TornWrite),
	"kill-at-answer": endNode(KillAtAnswer),
	"kill-at-vote":   func(r *run, n *node, _ int) error { return r.beginShutdown(n, KillAtVote) }, // and restart
	"start":          func(r *run, n *node, _ int) error { n.keptDown = false; return r.superviseNodes() },
	"freeze":         func(_ *run, n *node, _ int) error { return n.Freeze(true) },
	"thaw":           func(_ *run, n *node, _ int) error { return n.Freeze(false) },

	"cut": func(r *run, n *node, _ int) error { return r.setLinks(Link{Cut: true}, linksOf(n)) },
	"deafen": func(r *run, n *node, _ int) error {
		return r.setLinks(Link{Cut: true}, func(_, to *node) bool { return to == n })
	},
	"mute": func(r *run, n *node, _ int) error {
		return r.setLinks(Link{Cut: true}, func(from, _ *node) bool { return from == n })
	},
	"delay": func(r *run, n *node, ms int) error {
		return r.setLinks(Link{Delay: time.Duration(ms) * time.Millisecond}, linksOf(n))
	},
	"loss":  func(r *run, n *node, percent int) error { return r.setLinks(Link{Loss: percent}, linksOf(n)) },
	"heal":  func(r *run, n *node, _ int) error { return r.setLinks(Link{}, linksOf(n)) },
	"reset": func(_ *run, n *node, _ int) error { return n.Reset() },

	// "cut-link" cuts the link between two nodes. The step's amount is the number of the second node.
	"cut-link": cutByPair(func(from, to bool) bool { return from && to }),
	"split":    cutByPair(func(from, to bool) bool { return from != to }), // cuts two nodes off from the rest

	"storm": inSimulation(beginStorm), "calm": inSimulation(calm), // faults of single messages

	// These two are no faults, so they stay when all faults end. The amounts are kbit/s and milliseconds.
	"bandwidth": inSimulation(withSites(setBandwidth)), "write-time": inSimulation(setWriteTime),

	"disk-stalls": inSimulation(setDiskAction(DiskStalls)),
	"disk-slow":   setDiskAction(DiskSlow), "disk-hang": setDiskAction(DiskHangs), "disk-low": setDiskAction(DiskLow),
	"disk-full": setDiskAction(DiskFull),
	"disk-fail": setDiskAction(DiskFailing), "disk-repair": setDiskAction(DiskHealthy),

	sinkCollector: configureSinks, sinkFile: configureSinks, sinkOptOut: configureSinks, sinkRequireTwo: configureSinks,

	// The amounts are the bytes that a hanging collector or a full disk still accepts.
	"collector-hang":   setCollector(CollectorHangs),
	"collector-stop":   setCollector(CollectorDown),
	"collector-start":  setCollector(CollectorRuns),
	"audit-full":       setAuditDisk(DiskFull, AuditDir),
	"audit-hang":       setAuditDisk(DiskHangs, AuditDir),
	"second-file-full": setAuditDisk(DiskFull, secondAuditDir),
	"audit-repair":     setAuditDisk(DiskHealthy, AuditDir, secondAuditDir),
	"kill-at-record":   inSimulation(endNode(KillAtRecord)),
	"new-machine":      newMachine,

	"image": takeImage, "empty": wipeDataDir, "old-copy": restoreOldCopy, "old-image": rollBackDisk, "flip": flipBit,

	"clock-jump": func(_ *run, n *node, seconds int) error {
		return n.setClock(time.Duration(seconds)*time.Second, n.drift)
	},
	"clock-drift":  func(_ *run, n *node, ppm int) error { return n.setClock(n.skew, ppm) },
	"clock-repair": func(_ *run, n *node, _ int) error { return n.setClock(0, 0) },

	"seal": seal(false), "seal-cluster": seal(true), "bound": setBound, "transfer": transfer, "rekey": rekey,
	"discard": discardKeyring,
	"remove":  remove, "demote": demote, "replace": replace, "replica": addReplica,
	"upgrade": upgrade, "downgrade": downgrade, "take-level": takeLevel,
	"backup": saveBackup, "restore": rollBack, "lose-all": loseAll, "lose-majority": loseMajority,
	"copy": copyDirectory, "release": release, "merge": merge(noMistake), "restore-tokens": restoreTokens,
	approvalsStep:   enableApprovals,
	suspensionsStep: func(*run, *node, int) error { return nil },

	"new-key": newOwnedKey, "rotate-key": onOwnedKey((*run).rotateKey),
	"delete-key": onOwnedKey((*run).deleteKey), "cancel-deletion": onOwnedKey((*run).cancelDeletion),

	"minutes": minutesPass,
	"days":    daysPass, "days-off": daysOff, "clocks-jump": jumpClocks, "clocks-repair": repairClocks,

	// These actions apply to the site of the step's node. Amounts of time are in milliseconds.
	"distance": withSites(setDistance), "site-bound": withSites(setSiteBound), "away-after": withSites(setAwayAfter),
	"acknowledge-sites": withSites(acknowledgeAtTwoSites), "rotations": withSites(rotateInBackground),
	"cut-site": withSites(cutSite), "lose-site": withSites(loseSite), "return-site": withSites(returnSite),
	"switchover": switchover(noMistake), "begin-switchover": withSites(beginSwitchover),
	"failover": failover(noMistake), "drill": withSites(drill), "rebuild": withSites(rebuild),
	"rejoin": rejoin(noMistake), "rejoin-by-hand": onWayBack(rejoinByHand), "auto-unseal": withSites(addAutoUnseal),
	"spare-rights": withSites(addSpareRights), "revoke-spare": revokeSpare, "touch-spare": touchSpare,
	"write-secret": writeSecretAt, "resources": withSites(addResources), "change-metadata": changeMetadata,
	"retiring-key": withSites(addRetiringKey), "retire-versions": retireVersions,
	"revert-voter": inSimulation(revertSoleVoter),
}

func inSimulation(do action) action {
	return func(r *run, n *node, amount int) error {
		if _, simulated := r.world.(Simulation); !simulated {
			return errSkip
		}
		return do(r, n, amount)
	}
}

func setWriteTime(r *run, n *node, ms int) error {
	r.world.(Simulation).WriteTime(n.index, time.Duration(ms)*time.Millisecond)
	return nil
}

func findLeader(r *run, _ *node, _ int) error {
	for i, n := range r.nodesByNumber[:r.schedule.Nodes] {
		if h := n.health.Load(); h != nil && h.Leader {
			r.nodesByNumber[0], r.nodesByNumber[i] = n, r.nodesByNumber[0]
			return nil
		}
	}
	return errSkip
}

func endNode(how Ending) action {
	return func(r *run, n *node, _ int) error {
		if down, _ := n.Down(); down {
			n.keptDown = true
			return errSkip
		}
		err := r.beginShutdown(n, how)
		n.keptDown = n.keptDown || err == nil
		return err
	}
}

func setDiskAction(d Disk) action {
	return func(_ *run, n *node, _ int) error {
		if (d == DiskFull || d == DiskFailing || d == DiskHangs) && n.ending == Stop {
			// Count this as a crash: the node may exit before its disk accepts writes again, or be killed by the
			// repair.
			n.ending = Kill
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

func linksOf(n *node) func(from, to *node) bool {
	return func(from, to *node) bool { return from == n || to == n }
}

// cutByPair returns an action that picks two nodes, the step's node and the node whose number is the step's amount. The
// action cuts each link for which the callback returns true. The callback's arguments say whether each end of the link
// is one of the two nodes.
func cutByPair(cuts func(from, to bool) bool) action {
	return func(r *run, n *node, other int) error {
		if other < 1 || other > len(r.nodesByNumber) || r.nodesByNumber[other-1] == n {
			return errSkip
		}
		two := map[*node]bool{n: true, r.nodesByNumber[other-1]: true}
		return r.setLinks(Link{Cut: true}, func(from, to *node) bool { return cuts(two[from], two[to]) })
	}
}

func (r *run) setLinks(l Link, which func(from, to *node) bool) error {
	for _, from := range r.nodes {
		for _, to := range r.nodes {
			way := [2]int{from.index, to.index}
			l.Latency, l.Rate = 0, 0
			if from.site != to.site {
				l.Latency, l.Rate = r.sites.roundTrip/2, r.sites.bandwidth
			}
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

// repair clears all machine and network faults.
func (r *run) repair() error {
	err := r.setLinks(Link{}, func(_, _ *node) bool { return true })
	for _, n := range r.nodes {
		err = errors.Join(err, n.repair())
	}
	if s, simulated := r.world.(Simulation); simulated {
		s.Messages(nil)
		for _, n := range r.nodes {
			n.repairSinks(s)
		}
	}
	return err
}

// repair clears the faults of a machine.
func (n *node) repair() error {
	n.keptDown = false
	return errors.Join(n.Freeze(false), n.Disk(DiskHealthy), n.setClock(0, 0))
}

// tryMarkLost reports whether a step may take away the data or the vote of n. That is allowed if a majority of the
// nodes would still have both. The node n then counts as lost until the cluster is fully healthy again. The result
// is false with sites, where the number of voters varies.
func (r *run) tryMarkLost(n *node) bool {
	others := len(r.lostNodes)
	if r.lostNodes[n] {
		others--
	}
	if others >= r.schedule.Nodes/2 || r.hasSites() {
		return false
	}
	r.lostNodes[n] = true
	return true
}

// damage kills a node, changes its data directory, and leaves it off.
func (r *run) damage(n *node, change func() error) error {
	if !r.tryMarkLost(n) {
		return errSkip
	}
	n.keptDown, n.wasSetBack = true, true
	if err := errors.Join(n.Disk(DiskHealthy), r.halt(Kill, n), r.copySavedStates(n)); err != nil {
		return err
	}
	return change()
}

func wipeDataDir(r *run, n *node, _ int) error {
	return r.damage(n, func() error { return os.RemoveAll(n.dataDir()) })
}

func takeImage(r *run, n *node, _ int) (err error) {
	// Take no image while a majority is lost. The node may have been through 'operator recover', and its image would
	// then form a separate cluster.
	if len(r.lostNodes) > r.schedule.Nodes/2 {
		return errSkip
	}
	n.image, err = n.Image()
	n.imageKnownStale = false
	return err
}

// restoreOldCopy replaces a node's data directory with the earlier copy in n.image. It creates new files, as unpacking
// an archive would.
func restoreOldCopy(r *run, n *node, _ int) error {
	if n.image == nil {
		return errSkip
	}
	return r.damage(n, func() error { return errors.Join(os.RemoveAll(n.dataDir()), n.image.Put(n.dataDir())) })
}

// rollBackDisk rolls a node's data directory back to n.image in place, as a virtual machine snapshot would. The node
// cannot detect that by itself. Only the other nodes can, because they store how far the node had progressed.
func rollBackDisk(r *run, n *node, _ int) error {
	if n.image == nil || !n.imageKnownStale {
		return errSkip
	}
	return r.damage(n, func() error { return n.image.Put(n.dataDir()) })
}

// flipBit flips one bit in one file, preferring a byte that is not zero.
func flipBit(r *run, n *node, _ int) error {
	// Use a separate generator, so that the same bit is picked when Shorten drops other steps.
	rng := newRand(r.schedule.Seed, 3)
	return r.damage(n, func() error {
		files, err := ReadFiles(n.dataDir())
		// A node treats a damaged audit.state as a missing one, which other steps cover.
		names := slices.DeleteFunc(slices.Sorted(maps.Keys(files)), func(name string) bool {
			return len(files[name]) == 0 || name == "lock" || name == "audit.state"
		})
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
		r.tracef("bit %d of byte %d of %s is flipped", bit, at, name)
		return files.Put(n.dataDir())
	})
}
