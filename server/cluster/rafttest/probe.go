package rafttest

import (
	"context"
	"hash/crc32"
	"maps"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/storage"
)

// Probe watches one run of a node. It implements consensus.Probe.
type Probe struct {
	m *Monitor

	// The fields below are guarded by m.mu.
	ctx       context.Context // ends when the node closes
	name, id  string
	disk      *disk
	raft      *raft.Raft // nil before Started
	dead      bool
	history   *history          // nil while the node has no term
	term      uint64            // as stored
	vote      vote              // as stored
	casting   vote              // the parts of a vote whose writes have begun
	log       map[uint64]uint64 // the term of each stored entry, by index
	committed uint64            // the commit index that was last checked
	applied   uint64
}

// Probe returns the probe for the next run of the named node.
func (m *Monitor) Probe(name string) *Probe {
	return &Probe{m: m, name: name, log: map[uint64]uint64{}}
}

// Kill tells the monitor to ignore what this run still does. A test calls it if it simulates the death of a process
// whose goroutines go on.
func (p *Probe) Kill() { p.locked(func() { p.dead = true }) }

// locked runs f with the monitor's lock, unless the run was killed. It first checks what the node has committed.
func (p *Probe) locked(f func()) {
	p.m.mu.Lock()
	defer p.m.mu.Unlock()
	if p.dead {
		return
	}
	if p.raft != nil {
		p.checkCommitIndex()
	}
	f()
}

// Opened implements consensus.Probe.
func (p *Probe) Opened(ctx context.Context, id string, store storage.Store) storage.Store {
	// A value that was never stored reads as zero. Raft meets any other error again, and reports it.
	term, _ := store.GetUint64([]byte(currentTermKey))
	voteTerm, _ := store.GetUint64([]byte(voteTermKey))
	candidate, _ := store.Get([]byte(voteCandidateKey))
	p.locked(func() {
		p.ctx, p.id = ctx, id
		p.m.running[p.name] = p
		p.resume(term, vote{voteTerm, string(candidate)})
	})
	first, _ := store.FirstIndex()
	last, _ := store.LastIndex()
	for index := max(first, 1); index <= last; index++ {
		var l raft.Log
		if store.GetLog(index, &l) == nil {
			p.locked(func() { p.checkEntry(&l, 0) })
		}
	}
	return watchedStore{store, p}
}

// resume connects the term and the vote on a node's disk with what the node did in earlier runs.
func (p *Probe) resume(term uint64, last vote) {
	p.term, p.vote = term, last
	p.disk = p.m.disks[p.id]
	if p.disk == nil {
		p.disk = &disk{histories: map[uint64]*history{term: p.m.imported}, votes: map[uint64]string{},
			cast: map[vote]bool{last: true}}
		p.m.disks[p.id] = p.disk
	}
	if term == 0 {
		return
	}
	if p.disk.histories[term] == nil { // Only a recovery changes the term of a stopped node.
		p.disk.histories[term] = newHistory()
	}
	p.history = p.disk.histories[term]
	if last.term == term && last.candidate != "" && !p.disk.cast[last] {
		p.m.violated(OneVote, "%s starts with a vote for %s in term %d, which it never cast", p.name, last.candidate,
			term)
	}
	// An old copy of the directory lacks later votes. Raft's invariants cannot hold for those.
	maps.DeleteFunc(p.disk.votes, func(term uint64, _ string) bool { return term > last.term })
}

// Started implements consensus.Probe.
func (p *Probe) Started(r *raft.Raft) {
	p.locked(func() { p.raft = r })
	r.RegisterObserver(raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		if role, ok := o.Data.(raft.RaftState); ok {
			p.locked(func() { p.checkRole(role) })
		}
		return false
	}))
}

func (p *Probe) checkRole(role raft.RaftState) {
	term := p.raft.CurrentTerm()
	p.m.tracef("raft: %s is %v in term %d", p.name, role, term)
	if role != raft.Leader {
		return
	}
	p.m.counts["leader"]++
	p.m.checkLeader(p.history, term, p)
	// The last entry is enough, since logs that share it are equal before it. An entry that is missing from the log,
	// but not beyond its end, is part of a snapshot.
	for index := p.history.lastCommit; index > 0; index-- {
		c, known := p.history.commits[index]
		if !known || c.by >= term {
			continue
		}
		if own, inLog := p.log[index]; inLog && own != c.term || index > p.raft.LastIndex() {
			p.m.violated(LeaderComplete, "%s leads in term %d without entry %d of term %d", p.name, term, index, c.term)
		}
		return
	}
}

func (m *Monitor) checkLeader(h *history, term uint64, leader *Probe) {
	if other := h.leaders[term]; other != nil && other != leader {
		m.violated(OneLeader, "%s and %s lead in term %d", other.name, leader.name, term)
	}
	h.leaders[term] = leader
}

// checkEntry notes an entry of this node's log. previousTerm is the term of the entry before it, or 0.
func (p *Probe) checkEntry(l *raft.Log, previousTerm uint64) {
	p.log[l.Index] = l.Term
	if p.history == nil {
		return
	}
	at, own := position{l.Index, l.Term}, entry{crc32.ChecksumIEEE(l.Data) + uint32(l.Type), previousTerm}
	other, known := p.history.entries[at]
	switch {
	case !known, other.sum == own.sum && other.previousTerm == 0:
		p.history.entries[at] = own
	case other.sum != own.sum:
		p.m.violated(LogsMatch, "%s has another entry %d of term %d than other nodes", p.name, l.Index, l.Term)
	case previousTerm != 0 && previousTerm != other.previousTerm:
		p.m.violated(LogsMatch, "entry %d of term %d follows one of term %d on %s, and of term %d elsewhere", l.Index,
			l.Term, previousTerm, p.name, other.previousTerm)
	}
}

func (p *Probe) checkCommitIndex() {
	index := p.raft.CommitIndex()
	if term, inLog := p.log[index]; inLog && index != p.committed {
		p.checkCommit(position{index, term})
	}
	p.committed = index
}

func (p *Probe) checkCommit(at position) {
	h := p.history
	c, known := h.commits[at.index]
	if known && c.term != at.term {
		p.m.violated(CommitsAgree, "%s commits an entry of term %d at index %d, where one of term %d is committed",
			p.name, at.term, at.index, c.term)
	}
	if !known || p.term < c.by {
		h.commits[at.index] = commit{term: at.term, by: p.term}
		h.lastCommit = max(h.lastCommit, at.index)
	}
}

// Applying implements consensus.Probe.
func (p *Probe) Applying(l *raft.Log) {
	p.locked(func() {
		if l.Index <= p.applied {
			p.m.violated(CommitsAgree, "%s applies entry %d after entry %d", p.name, l.Index, p.applied)
		}
		p.applied = l.Index
		p.checkCommit(position{l.Index, l.Term})
		if l.Type == raft.LogCommand {
			p.history.applied = max(p.history.applied, l.Index)
		}
	})
}

// Reading implements consensus.Probe. A write is applied before it is acknowledged, so the check covers every
// acknowledged write.
func (p *Probe) Reading() (confirmed func(index uint64)) {
	var began *history
	var due uint64
	p.locked(func() {
		if p.history != nil {
			began, due = p.history, p.history.applied
		}
	})
	return func(index uint64) {
		p.locked(func() {
			p.m.counts["read-or-lease"]++
			if p.history == began && index < due {
				p.m.violated(FreshReads, "%s takes index %d for up to date, but %d was applied before it asked", p.name,
					index, due)
			}
		})
	}
}
