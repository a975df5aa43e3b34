package consensus

import (
	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/storage"
)

// These are the keys under which Raft keeps its term and its last vote in the stable store.
const (
	currentTermKey   = storage.CurrentTermKey
	voteTermKey      = "LastVoteTerm"
	voteCandidateKey = "LastVoteCand"
)

// voteStore is the stable store that Raft uses. It stores a vote's candidate before the vote's term.
//
// Raft writes the term first. A crash between the two writes then turns the previous vote into a vote of the new term,
// which Raft repeats without comparing logs (hashicorp/raft issue 661). In the opposite order, a crash changes only the
// vote of a term that the node has already left.
type voteStore struct {
	raft.StableStore
	elections *electionTimer // is told how long each write takes
	voteTerm  uint64         // the term of the vote that is being stored; owned by Raft's main loop
}

// SetUint64 implements raft.StableStore.
func (s *voteStore) SetUint64(key []byte, value uint64) error {
	if string(key) == voteTermKey {
		s.voteTerm = value
		return nil
	}
	return s.elections.write(func() error { return s.StableStore.SetUint64(key, value) })
}

// Set implements raft.StableStore.
func (s *voteStore) Set(key, value []byte) error {
	err := s.elections.write(func() error { return s.StableStore.Set(key, value) })
	if err != nil || string(key) != voteCandidateKey {
		return err
	}
	return s.elections.write(func() error { return s.StableStore.SetUint64([]byte(voteTermKey), s.voteTerm) })
}
