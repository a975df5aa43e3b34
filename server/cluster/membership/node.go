// Package membership reads the node records in the replicated state: which nodes exist, their former, current and next
// keys, and which peers must be refused. Decisions depend only on the records, so the same view gives the same result
// on every node. The package writes nothing itself; it returns the transactions that change records.
package membership

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"slices"
	"sync/atomic"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

// Node is the body of a record of kind node, whose id is the node's name. The body is not encrypted, because a sealed
// node must know its peers.
//
//	{0: schema 1, 1: name, 2: node id, 3: key hash, 4: api addr, 5: peer addr, 6: version,
//	 7: feature level, 8: removed, 9: allowed,
//	 10: [{1: node id, 2: log time ms, 3: site, 4: fenced, 5: left behind}, ...],
//	 13: demoted, 14: replica, 15: site, 16: vote, 17: left behind, 18: fenced, 19: [Former, ...]}
type Node struct {
	Schema       uint8         `cbor:"0,keyasint"`
	Name         string        `cbor:"1,keyasint"`
	NodeID       string        `cbor:"2,keyasint,omitempty"` // empty if the name is allowed but has not joined
	KeyHash      []byte        `cbor:"3,keyasint,omitempty"` // SHA-256 of the certificate's public key
	APIAddr      string        `cbor:"4,keyasint,omitempty"`
	PeerAddr     string        `cbor:"5,keyasint,omitempty"`
	Version      string        `cbor:"6,keyasint,omitempty"`
	FeatureLevel uint32        `cbor:"7,keyasint,omitempty"`
	Removed      bool          `cbor:"8,keyasint,omitempty"`
	Allowed      bool          `cbor:"9,keyasint,omitempty"`  // may join once, regardless of the other fields
	Retired      []retiredNode `cbor:"10,keyasint,omitempty"` // earlier nodes of this name, oldest first
	Demoted      bool          `cbor:"13,keyasint,omitempty"` // has no vote until an operator gives it one
	Replica      bool          `cbor:"14,keyasint,omitempty"` // has no vote, by its own configuration
	Site         string        `cbor:"15,keyasint,omitempty"`
	Vote         Vote          `cbor:"16,keyasint,omitempty"`
	LeftBehind   bool          `cbor:"17,keyasint,omitempty"` // a failover or recovery went on without this node
	Fenced       bool          `cbor:"18,keyasint,omitempty"` // knows that it was removed or left behind
	Former       []Former      `cbor:"19,keyasint,omitempty"` // read it through FormerStates
}

// retiredNode identifies a node that was replaced by another node with the same name and a new node id.
type retiredNode struct {
	ID string `cbor:"1,keyasint"`
	At int64  `cbor:"2,keyasint"` // time of the replacement, in Unix ms

	Site       string `cbor:"3,keyasint,omitempty"`
	Fenced     bool   `cbor:"4,keyasint,omitempty"` // is known to have stopped serving
	LeftBehind bool   `cbor:"5,keyasint,omitempty"`
}

const maxRetired = 16

// Retire records that the node with id n.NodeID was replaced at the given time, in Unix ms.
func (n *Node) Retire(at int64) {
	if n.NodeID == "" || n.IsRetired(n.NodeID) {
		return
	}
	n.Retired = append(slices.Clone(n.Retired),
		retiredNode{ID: n.NodeID, At: at, Site: n.Site, Fenced: n.Fenced, LeftBehind: n.LeftBehind})
	if over := len(n.Retired) - maxRetired; over > 0 {
		n.Retired = n.Retired[over:]
	}
}

// IsRetired reports whether the node with the given id had this name and was replaced by another node.
func (n *Node) IsRetired(id string) bool {
	return slices.ContainsFunc(n.Retired, func(r retiredNode) bool { return r.ID == id })
}

// Same reports whether two records describe a member identically. It ignores Retired, Demoted, Vote, Fenced and Former.
func (n Node) Same(m Node) bool {
	if n.Site != m.Site || n.LeftBehind != m.LeftBehind {
		return false
	}
	return n.NodeID == m.NodeID && bytes.Equal(n.KeyHash, m.KeyHash) && n.APIAddr == m.APIAddr && n.PeerAddr == m.PeerAddr &&
		n.Version == m.Version && n.FeatureLevel == m.FeatureLevel && n.Removed == m.Removed && n.Allowed == m.Allowed && n.Replica == m.Replica
}

// Voteless reports whether the node is meant to have no vote.
func (n Node) Voteless() bool {
	return n.Demoted || n.Vote == VoteTaken || n.Replica && n.Vote != VoteGiven
}

func decodeNode(body []byte) (Node, error) {
	n, err := rpc.Decode[Node](body)
	if err != nil || n.Schema != 1 || n.Name == "" || len(n.KeyHash) != 0 && len(n.KeyHash) != sha256.Size {
		return Node{}, rpc.Errorf(rpc.KindInvalid, "a node record has an unknown format")
	}
	return n, nil
}

// Find returns the record of the named node. A record that cannot be decoded counts as absent, but its revision is
// still returned.
func Find(v *fsm.View, name string) (n Node, revision uint64, ok bool) {
	rec, live := v.Get(fsm.KindNode, fsm.ID(name))
	if !live {
		return Node{}, 0, false
	}
	n, err := decodeNode(rec.Body)
	return n, rec.Revision, err == nil
}

// Cache caches the result of All until a record of kind node changes. The zero value is ready to use.
type Cache struct{ last atomic.Pointer[cachedNodes] }

type cachedNodes struct {
	view      *fsm.View
	revisions uint64
	nodes     map[string]Node
}

// All is a cached version of the function All. The caller must not modify the result.
func (c *Cache) All(v *fsm.View) map[string]Node {
	last := c.last.Load()
	if last != nil && last.view == v {
		return last.nodes
	}
	next := &cachedNodes{view: v, revisions: Revisions(v)}
	if last != nil && last.revisions == next.revisions {
		next.nodes = last.nodes
	} else {
		next.nodes = All(v)
	}
	c.last.Store(next)
	return next.nodes
}

// Revisions returns a number that changes with every record of kind node. It is the sum of their revisions. The maximum
// would not do, because a changed record does not necessarily get the highest revision.
func Revisions(v *fsm.View) (sum uint64) {
	v.Ascend(fsm.KindNode, "", func(_ fsm.ID, rec fsm.Record) bool {
		sum += rec.Revision
		return true
	})
	return sum
}

// All returns every node record by name.
func All(v *fsm.View) map[string]Node {
	all := map[string]Node{}
	v.Ascend(fsm.KindNode, "", func(id fsm.ID, rec fsm.Record) bool {
		if id >= keysPrefix { // Key records sort after all node records.
			return false
		}
		if n, err := decodeNode(rec.Body); err == nil {
			all[n.Name] = n
		}
		return true
	})
	return all
}

// Replace returns the transaction that replaces the record of n.Name and remembers the node's former key. revision is
// the record's live revision in v, or 0 if there is no record.
func Replace(v *fsm.View, n Node, revision uint64, event string, based int64) *fsm.Txn {
	id := fsm.ID(n.Name)
	writes := []fsm.Write{nodeWrite(v, id, rpc.Encode(n))}
	old, _, _ := Find(v, n.Name)
	had := keysOf(v, n.Name)
	if keys := had.afterReplace(old, n); !keys.equal(had) {
		writes = append(writes, keysWrite(v, n.Name, keys))
	}
	t := membershipTxn(v, event, based, writes)
	t.Guards[0].Revision = revision
	return t
}

// membershipTxn returns a transaction of the given writes, each guarded by its record's revision in v.
func membershipTxn(v *fsm.View, event string, based int64, writes []fsm.Write) *fsm.Txn {
	t := &fsm.Txn{Event: event, Based: based, Writes: writes}
	for _, w := range writes {
		revision, live := v.Revision(w.Kind, w.ID)
		if !live {
			revision = 0
		}
		t.Guards = append(t.Guards, fsm.Guard{Kind: w.Kind, ID: w.ID, Revision: revision})
	}
	rand.Read(t.ID[:])
	t.Request = sha256.Sum256(writes[0].Body)
	return t
}

// nodeWrite returns a write of a record of kind node, at the next revision after v.
func nodeWrite(v *fsm.View, id fsm.ID, body []byte) fsm.Write {
	return fsm.Write{Kind: fsm.KindNode, ID: id, Revision: v.NextRevision(fsm.KindNode, id), Body: body}
}
