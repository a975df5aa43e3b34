package rafttest

import (
	"maps"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/storage"
)

// These are Raft's keys in the stable store.
const (
	currentTermKey   = "CurrentTerm"
	voteTermKey      = "LastVoteTerm"
	voteCandidateKey = "LastVoteCand"
)

// termJump is the smallest rise of a term that shows a recovery or a failover. Elections raise it by far less.
const termJump = 1 << 19

// watchedStore shows a probe every write. A write that fails may still have reached the disk, so the probe notes terms
// and votes as possible before the write, and as stored after it.
type watchedStore struct {
	storage.Store
	p *Probe
}

// StoreLog implements raft.LogStore.
func (s watchedStore) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore.
func (s watchedStore) StoreLogs(logs []*raft.Log) error {
	if err := s.Store.StoreLogs(logs); err != nil || len(logs) == 0 {
		return err
	}
	p, last := s.p, logs[len(logs)-1]
	p.locked(func() {
		p.m.tracef("raft: %s stores entries %d to %d, the last of term %d", p.name, logs[0].Index, last.Index,
			last.Term)
		if _, continues := p.log[logs[0].Index-1]; !continues {
			p.checkBeforeGap(logs[0].Index)
		}
		for _, l := range logs {
			p.checkEntry(l, p.log[l.Index-1])
		}
	})
	return nil
}

// checkBeforeGap checks the entries that a log has kept from before a snapshot, when it continues at the given index.
func (p *Probe) checkBeforeGap(next uint64) {
	for index, term := range p.log {
		if c, known := p.history.commits[index]; known && index < next && c.term != term {
			p.m.violated(LogsMatch, "%s continues at entry %d, and keeps the uncommitted entry %d of term %d",
				p.name, next, index, term)
		}
	}
}

// DeleteRange implements raft.LogStore.
func (s watchedStore) DeleteRange(from, to uint64) error {
	if err := s.Store.DeleteRange(from, to); err != nil {
		return err
	}
	p := s.p
	p.locked(func() {
		p.m.tracef("raft: %s deletes entries %d to %d", p.name, from, to)
		maps.DeleteFunc(p.log, func(index, _ uint64) bool { return from <= index && index <= to })
	})
	return nil
}

// SetUint64 implements raft.StableStore.
func (s watchedStore) SetUint64(key []byte, value uint64) error {
	p, write := s.p, func() error { return s.Store.SetUint64(key, value) }
	switch string(key) {
	case currentTermKey:
		return p.storeTerm(value, write)
	case voteTermKey:
		return p.storeVote(func(v *vote) { v.term = value }, write)
	}
	return write()
}

// Set implements raft.StableStore.
func (s watchedStore) Set(key, value []byte) error {
	write := func() error { return s.Store.Set(key, value) }
	if string(key) == voteCandidateKey {
		return s.p.storeVote(func(v *vote) { v.candidate = string(value) }, write)
	}
	return write()
}

func (p *Probe) storeTerm(term uint64, write func() error) error {
	var next *history
	p.locked(func() {
		next = p.historyOf(term)
		p.disk.histories[term], p.m.byTerm[term] = next, next
	})
	if err := write(); err != nil {
		return err
	}
	p.locked(func() {
		if term < p.term {
			p.m.violated(TermsGrow, "%s stores term %d after term %d", p.name, term, p.term)
		}
		p.m.tracef("raft: %s stores term %d", p.name, term)
		p.term, p.history = term, next
	})
	return nil
}

// historyOf returns the history that the node is in once it has stored a term.
func (p *Probe) historyOf(term uint64) *history {
	const formationTerm = 1
	switch {
	case term == p.term, p.history != nil && term < p.term+termJump:
		return p.history
	case term == formationTerm, p.m.byTerm[term] == nil:
		return newHistory()
	}
	return p.m.byTerm[term]
}

// storeVote runs write, which stores one of the two parts of a vote. The function set makes the same change to a vote.
func (p *Probe) storeVote(set func(*vote), write func() error) error {
	var whole vote
	p.locked(func() {
		set(&p.casting)
		if p.casting.term != 0 && p.casting.candidate != "" {
			whole, p.casting = p.casting, vote{}
			p.disk.cast[whole] = true
		}
	})
	if err := write(); err != nil {
		return err
	}
	p.locked(func() {
		set(&p.vote)
		if whole.term == 0 {
			return
		}
		p.m.tracef("raft: %s votes for %s in term %d", p.name, whole.candidate, whole.term)
		if other := p.disk.votes[whole.term]; other != "" && other != whole.candidate {
			p.m.violated(OneVote, "%s votes for %s and %s in term %d", p.name, other, whole.candidate, whole.term)
		}
		p.disk.votes[whole.term] = whole.candidate
	})
	return nil
}

// checkGrant is called when the node has granted a vote. It may have stored a later one since.
func (p *Probe) checkGrant(granted vote) {
	if p.vote != granted && p.disk.votes[granted.term] != granted.candidate {
		p.m.violated(OneVote, "%s grants %s a vote in term %d that it has not stored", p.name, granted.candidate,
			granted.term)
	}
}
