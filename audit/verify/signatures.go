package verify

import (
	"bytes"
	"encoding/base64"
	"slices"
	"sort"

	"github.com/lockstep-kms/lockstep/audit/chain"
)

// claim is what a record says about a sink: that it lacks the records from..to, or that it is the node's own. Anyone
// who can write the files can write a claim, so it matters who vouches for it.
type claim struct {
	seq       uint64 // of the record
	run, sink string

	primary  bool
	from, to uint64
	missed   uint64 // the records before this one were sent, but not confirmed
	atStart  bool   // the node only found the records absent when it started
	removal  bool
	needs    int    // which of the gap's excuses, from 1, covers the records after the removed file, or 0
	binds    uint64 // an earlier record whose hash the record repeats, or 0
	disputes uint64 // an earlier record for which it has another hash, or 0

	signed  bool // a signature reaches the record
	lapsed  bool // no signature will reach it
	offline bool // the node restarted before signing, so the record may have been appended while it was stopped
}

// piece is a range of linked records that a gap separates from the next signature.
type piece struct {
	from, to uint64
	bound    uint64 // a signed notice repeats the hash of this record
}

func (n *node) addClaim(r *record, c *claim) *claim {
	c.seq, c.run = r.seq(), r.runID()
	if len(n.pending) == maxOpen {
		n.pending[0].lapsed = true
		n.pending = n.pending[1:]
	}
	n.pending = append(n.pending, c)
	return c
}

// breakLinks notes that record next does not link to record last.
func (n *node) breakLinks(last, next uint64) {
	if len(n.pieces) == maxOpen {
		n.list(&n.Unverified, Range{From: n.pieces[0].from, To: n.pieces[0].to, Reason: BeforeGap})
		n.pieces = n.pieces[1:]
	}
	if n.linkedFrom <= last {
		n.pieces = append(n.pieces, piece{from: n.linkedFrom, to: last})
	}
	n.linkedFrom = next
}

// forgetFrom takes the unsigned records from seq on out of the reach of later signatures.
func (n *node) forgetFrom(seq uint64) {
	n.pending = slices.DeleteFunc(n.pending, func(c *claim) bool {
		c.lapsed = c.seq >= seq
		return c.lapsed
	})
	n.pieces = slices.DeleteFunc(n.pieces, func(p piece) bool { return p.from >= seq })
	if p := n.pieceAt(seq); p != nil {
		p.to = seq - 1
	}
	n.linkedFrom = min(n.linkedFrom, seq)
}

func (n *node) pieceAt(seq uint64) *piece {
	i := sort.Search(len(n.pieces), func(i int) bool { return n.pieces[i].to >= seq })
	if i < len(n.pieces) && n.pieces[i].from <= seq {
		return &n.pieces[i]
	}
	return nil
}

// vouch follows the hashes backwards from record seq, which the given run has signed.
func (n *node) vouch(seq uint64, run string) {
	for _, c := range slices.Backward(n.pending) {
		p := n.pieceAt(c.seq)
		c.signed = c.seq >= n.linkedFrom || p != nil && c.seq <= p.bound
		c.lapsed = !c.signed
		c.offline = c.offline || c.run != run // The sink may have missed AuditStarted.
		if p := n.pieceAt(c.binds); p != nil && c.signed {
			p.bound = max(p.bound, c.binds)
		}
	}
	for _, c := range n.pending {
		if c.primary && c.signed && !c.offline {
			n.addPrimary(c)
		}
	}
	for _, p := range n.pieces {
		n.list(&n.Unverified, Range{From: max(p.from, p.bound+1), To: p.to, Reason: BeforeGap})
	}
	n.renewExcuses()
	n.pending, n.pieces = nil, nil
	n.vouchedSeq, n.linkedFrom = seq, seq+1
}

func (n *node) readHead(r *record, e *headEvent) {
	if wrong := n.checkHead(r, e); wrong != "" {
		if !n.reported(n.brokenAt == r.seq()) {
			n.failAt(r, "%s", wrong)
		}
		n.brokenAt = r.seq()
		return
	}
	// A restore can lose a node's key. To a checkpoint, a head with another key is a record like any other.
	listed := slices.ContainsFunc(n.anchors, func(a *anchor) bool { return bytes.Equal(a.PublicKey, e.PublicKey) })
	if !listed && !bytes.Equal(n.key, e.PublicKey) {
		n.remark(r.place, r.seq(), "no checkpoint confirms the signing key %s",
			base64.StdEncoding.EncodeToString(e.PublicKey))
	}
	if n.key == nil {
		n.firstHead = fromMillis(e.Time)
	}
	n.key, n.cluster, n.mayChangeKey = e.PublicKey, e.ClusterID, false
	n.heads = n.heads[:n.heads.index(e.Seq)]
	n.heads.add(e.Seq, chain.Hash(e.Hash))
	if listed || n.v.Checkpoint == nil {
		n.vouch(e.Seq, r.runID())
		n.Heads++
		n.SignedSeq, n.SignedTime = e.Seq, fromMillis(e.Time)
	}
	n.claimPrimary(r, e.Primary) // Only the next head signs this.
}

// checkHead returns the problem with a head, or "" if the head is valid.
func (n *node) checkHead(r *record, e *headEvent) string {
	h := chain.Head{Cluster: e.ClusterID, Node: n.Name, Seq: e.Seq, Hash: chain.Hash(e.Hash), Time: e.Time}
	wrong := ""
	switch {
	case e.Seq != r.seq()-1 || h.Hash != r.link.Prev:
		wrong = "the signature does not cover the preceding record: earlier records were rewritten"
	case !h.Verify(e.PublicKey, e.Signature):
		wrong = "the signature is invalid"
	case n.cluster != "" && e.ClusterID != n.cluster:
		wrong = "the signature is from another cluster"
	case !n.mayChangeKey && !bytes.Equal(e.PublicKey, n.key), slices.ContainsFunc(n.anchors, func(a *anchor) bool {
		return a.hash == h.Hash && !bytes.Equal(a.PublicKey, e.PublicKey)
	}):
		wrong = "the signature was made with another key"
	}
	if wrong != "" && wrong == n.wrongHead { // One rewritten record spoils all later heads.
		n.brokenAt = r.seq()
	}
	n.wrongHead = wrong
	return wrong
}

// listUnsigned lists the records after the last signature, unless they are just that signature and AuditStopped.
func (n *node) listUnsigned() {
	expected := n.SignedSeq + 1
	if _, stopped := n.last.event.(*stoppedEvent); stopped {
		expected++
	}
	if n.Heads > 0 && n.last.seq() <= expected && len(n.pieces) == 0 {
		return
	}
	for _, p := range append(n.pieces, piece{from: n.linkedFrom, to: n.last.seq()}) {
		n.list(&n.Unverified, Range{From: p.from, To: p.to, Reason: Unsigned})
	}
}
