package consensus

import (
	"errors"
	"sync"
	"time"
)

// A vote takes three disk writes, first at the candidate and then at the voter. Raft gives an election a fixed time,
// and lets other nodes begin theirs meanwhile. On slow disks every election therefore times out or splits the votes.

const (
	writesPerVote = 3 // the term, the vote's candidate and the vote's term
	// votesPerElection is how many votes in a row fit into an election: the candidate's, a voter's, and one to spare.
	votesPerElection = 3
)

var (
	errElectionUnderWay = errors.New("waiting for the current election to finish")
	errVoteExpired      = errors.New("the vote came too late to count")
)

// electionTimer fits elections to the time that votes take. It measures them while there is no leader, and forgets them
// when there is one. With quick disks, the configured timeout is always the longer one and stays in force.
type electionTimer struct {
	configured time.Duration       // Raft's election timeout
	longest    time.Duration       // see Config.voteLifetime
	leaderless func() bool         // reports whether Raft runs and knows no leader
	setTimeout func(time.Duration) // changes Raft's election timeout from its next candidacy on

	mu      sync.Mutex
	writes  [writesPerVote]time.Duration // guarded by mu: how long this node's last writes took
	others  time.Duration                // guarded by mu: the longest writeTime of another node
	writing bool                         // guarded by mu: a term or a vote is being stored
	joined  time.Time                    // guarded by mu: when this node last took part in an election
	term    uint64                       // guarded by mu: the latest term in which this node asked for votes
	asked   time.Time                    // guarded by mu: when it asked for the first vote of that term
}

// electionTime returns how long an election takes, by the last measurements. The caller holds mu.
func (e *electionTimer) electionTime() time.Duration {
	return min(votesPerElection*max(e.writeTimeLocked(), e.others), e.longest)
}

func (e *electionTimer) writeTimeLocked() (sum time.Duration) {
	for _, took := range e.writes {
		sum += took
	}
	return sum
}

// writeTime returns how long this node takes to store a vote, or 0 if that is not known. Other nodes are told, so that
// not every one of them has to lose an election to find out.
func (e *electionTimer) writeTime() time.Duration {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.writeTimeLocked()
}

// noteWriteTime records the writeTime of another node.
func (e *electionTimer) noteWriteTime(took time.Duration) {
	if took > 0 {
		e.measure(func() { e.others = max(e.others, min(took, e.longest)) })
	}
}

// measure records a measurement by calling note, and gives Raft the timeout that results.
func (e *electionTimer) measure(note func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.leaderless() {
		note()
		e.setTimeout(max(e.configured, e.electionTime()))
	}
}

// reset is called when this node learns of a leader.
func (e *electionTimer) reset() {
	e.mu.Lock()
	defer e.mu.Unlock()
	clear(e.writes[:])
	e.others = 0
	e.setTimeout(e.configured)
}

// write runs store, which writes a term or a part of a vote.
func (e *electionTimer) write(store func() error) error {
	begun := time.Now()
	e.setWriting(true)
	defer e.setWriting(false)
	err := store()
	e.measure(func() {
		copy(e.writes[:], e.writes[1:])
		e.writes[writesPerVote-1] = time.Since(begun)
		e.joined = time.Now()
	})
	return err
}

func (e *electionTimer) setWriting(writing bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.writing = writing
}

// requestVote runs call, which asks a voter for its vote in a term. It returns an error for a response that must no
// longer count, because the first vote of the term may be older than its lifetime.
func (e *electionTimer) requestVote(term uint64, call func() error) error {
	e.mu.Lock()
	if term > e.term {
		e.term, e.asked = term, time.Now()
	}
	first := e.asked
	e.mu.Unlock()
	if err := call(); err != nil {
		return err
	}
	if time.Since(first) > e.longest {
		return errVoteExpired
	}
	return nil
}

// notePreVote is called when this node has granted a pre-vote, so that the candidate may now begin an election.
func (e *electionTimer) notePreVote() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.joined = time.Now()
}

// checkIdle returns an error while an election in which this node takes part may still succeed. The node then neither
// asks for pre-votes nor grants them. Half an election's time is enough for the next step to reach it.
func (e *electionTimer) checkIdle() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.writing || time.Since(e.joined) < e.electionTime()/2 {
		return errElectionUnderWay
	}
	return nil
}

// voteLifetime returns how long a candidate may count a vote. Raft lets a candidacy last for twice the timeout.
func (c Config) voteLifetime() time.Duration { return max(c.Contact, 2*c.Raft.ElectionTimeout) }

func newElectionTimer(n *Node) *electionTimer {
	return &electionTimer{
		configured: n.cfg.Raft.ElectionTimeout, longest: n.cfg.voteLifetime(),
		leaderless: func() bool { return n.isRunning() && n.LeaderName() == "" },
		setTimeout: func(timeout time.Duration) {
			c := n.ReloadableConfig()
			c.ElectionTimeout = timeout
			_ = n.ReloadConfig(c) // Raft refuses only a timeout below the configured one.
		},
	}
}
