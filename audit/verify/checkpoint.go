package verify

import (
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/audit/chain"
)

// anchor is a parsed chain.Anchor: a record that one incarnation of a node has signed.
type anchor struct {
	chain.Anchor
	hash   chain.Hash
	former bool  // the node has been replaced since
	owner  *node // the chain that has the record, or should have it
}

// ParseCheckpoint reads a checkpoint, the JSON form of chain.Checkpoint.
func ParseCheckpoint(text []byte) (*chain.Checkpoint, error) {
	if len(text) > maxLine {
		return nil, errors.New("a checkpoint cannot be larger than 1 MiB")
	}
	c := &chain.Checkpoint{}
	if err := json.Unmarshal(text, c); err != nil {
		return nil, errors.New("expected the unchanged output of 'lockstep audit checkpoint -o json'")
	}
	_, err := readAnchors(c)
	return c, err
}

// readAnchors returns the anchors of each node, oldest first.
func readAnchors(c *chain.Checkpoint) (map[string][]*anchor, error) {
	if c == nil {
		return nil, nil
	}
	if c.ClusterID == "" {
		return nil, errors.New("the checkpoint names no cluster (cluster_id)")
	}
	all, current := map[string][]*anchor{}, map[string]*anchor{}
	for i, entry := range slices.Concat(c.Anchors, c.Former) {
		hash, err := chain.ParseHash(entry.Hash)
		a := &anchor{Anchor: entry, hash: hash}
		a.Node, _, a.former = strings.Cut(a.Node, chain.FormerSeparator)
		switch {
		case a.Node == "" || a.Seq == 0 || err != nil || a.Time.IsZero():
			return nil, fmt.Errorf("the checkpoint's entry for node %q needs a valid node, seq, hash and time", a.Node)
		case len(a.PublicKey) != ed25519.PublicKeySize:
			return nil, fmt.Errorf("the checkpoint's public_key of node %q is not an Ed25519 key", a.Node)
		case a.former || i >= len(c.Anchors):
			a.former = true
			all[a.Node] = append(all[a.Node], a)
		case current[a.Node] != nil:
			return nil, fmt.Errorf("the checkpoint lists node %q twice", a.Node)
		default:
			current[a.Node] = a
		}
	}
	for _, list := range all {
		slices.SortStableFunc(list, func(a, b *anchor) int { return a.Time.Compare(b.Time) })
	}
	for name, a := range current {
		all[name] = append(all[name], a)
	}
	return all, nil
}

// matchAnchor reports whether the checkpoint names r.
func (n *node) matchAnchor(r *record) (found bool) {
	for _, a := range n.anchors {
		if a.Seq == r.seq() && a.hash == r.link.Hash {
			a.owner, n.Anchored, found = n, true, true
		}
	}
	return found
}

// beganAfter reports whether signed records show that a is older than the chain's first record.
func (n *node) beganAfter(a *anchor) bool {
	if n.Heads == 0 {
		return false
	}
	// A clock that was set back must not hide the truncation of a node's only chain.
	older := a.former || a.Seq <= n.last.seq() || n.prefix != nil || len(n.v.chains[n.Name]) > 1
	return older && a.Time.Before(n.first.time) && a.Time.Before(n.SignedTime) ||
		n.heir != nil && n.heirClaim.signed && !a.Time.After(fromMillis(n.heir.Time)) && a.Seq <= n.heir.Seq
}

// resumedFrom reports whether the node signed that it found a's record in one of its files.
func (n *node) resumedFrom(a *anchor) bool {
	c := n.resumed[a]
	return c != nil && c.signed && !c.offline
}

// continuesAfter reports whether the chain goes on into the incarnation after a's.
func (n *node) continuesAfter(a *anchor) bool {
	if next := slices.Index(n.anchors, a) + 1; next < len(n.anchors) && !n.SignedTime.Before(n.anchors[next].Time) {
		if n.gapFor(n.anchors[next].Seq) != nil && n.anchors[next].Seq > a.Seq {
			return true // The sink may have missed AuditNodeReplaced.
		}
	}
	return n.replaced != nil && !fromMillis(n.replaced.Time).Before(a.Time)
}

// checkAnchors requires the anchor of each incarnation that wrote a part of the chain.
func (n *node) checkAnchors() {
	for _, a := range n.anchors {
		g := n.gapFor(a.Seq)
		switch {
		case a.owner == n:
		case a.owner != nil:
			continue
		case n.beganAfter(a) && !n.resumedFrom(a):
			if g != nil && g == n.prefix && !a.former && len(n.v.chains[n.Name]) == 1 {
				a.owner = n
				n.remark(g.place, a.Seq, "the checkpoint is older than these files, so truncation cannot be detected")
			}
			continue
		case a.former && n != n.v.chains[n.Name][0] && n.Heads == 0: // Leave it to an earlier chain.
			continue
		case g != nil:
			a.owner, g.checkpointed = n, true
		default:
			a.owner = n
			n.failAnchor(a)
		}
		if !n.continuesAfter(a) {
			return
		}
	}
}

func (n *node) failAnchor(a *anchor) {
	last := n.last.seq()
	end := place{n.last.file, n.last.number + 1, n.last.order + 1}
	switch {
	case len(n.gaps) == maxOpen && a.Seq < min(n.gaps[0].from, n.SignedSeq): // Its gap may have been judged already.
	case n.reported(a.Seq <= last || n.damagedEnd):
	case a.Seq <= last:
		n.fail(place{file: n.last.file, order: end.order}, a.Seq, "",
			"record %d differs from the one that the node signed at %s: the log was rewritten", a.Seq, stamp(a.Time))
	default:
		n.fail(end, last+1, "", "%s at the end, signed at %s: the log was truncated, or this copy is behind the "+
			"checkpoint (a failed sink records its gap when it recovers)", missing(last+1, a.Seq), stamp(a.Time))
	}
}

// checkSigned reports a chain that nobody vouches for, unless it cannot have a known signature.
func (n *node) checkSigned() {
	v := n.v
	if n.vouchedSeq > 0 || len(n.Faults) > 0 {
		return
	}
	vouched := func(other *node) bool { return other.vouchedSeq > 0 }
	encloses := func(o *node) bool { return vouched(o) && o.first.order < n.first.order && n.last.order < o.last.order }
	_, started := n.first.event.(*startedEvent)
	switch siblings := v.chains[n.Name]; {
	case n.mixed && v.Checkpoint != nil && n.firstHead.IsZero() &&
		(!v.isStream() || !started && !n.first.isNotice() || slices.ContainsFunc(siblings, encloses)):
		n.failAt(n.first, "unsigned records of a separate chain begin here: they were inserted")
	case v.isStream() && slices.ContainsFunc(siblings, vouched): // The node lost its files before it signed.
	case len(siblings) > 1 && (n != siblings[0] || slices.ContainsFunc(siblings, vouched)):
		n.failAt(n.first, "a separate chain begins here, and has no verified signature")
	case v.Checkpoint == nil:
	case len(n.anchors) > 0:
		n.failAt(n.first, "no record is signed with the checkpoint's key")
	case !v.isNewer(n):
		n.failAt(n.first, "the checkpoint does not name node %s: use one taken after that node was unsealed", n.Name)
	}
}

// isNewer reports whether n may have signed its first head after the checkpoint, which verifies some other chain.
func (v *verifier) isNewer(n *node) (newer bool) {
	for name, all := range v.anchors {
		for _, a := range all {
			if !n.firstHead.IsZero() && n.firstHead.Before(a.Time) {
				return false
			}
		}
		newer = newer || len(v.chains[name]) > 0
	}
	return newer
}

// readAnchorFound requires the record that the cluster had anchored when the node started. That record was on a disk,
// so only retention or a failure of this sink can account for its absence.
func (n *node) readAnchorFound(r *record, e *anchorFoundEvent) {
	g := n.gapFor(e.Seq)
	switch {
	case e.Seq == 0:
	case n.recent.has(e.Seq, chain.Hash(e.Hash)) || n.heads.has(e.Seq, chain.Hash(e.Hash)):
		if e.Missing > 0 {
			n.remark(r.place, e.Seq, "the node did not find record %d in its own files when it started", e.Seq)
		}
	case g != nil:
		g.anchored, g.denied = true, g.denied || e.Missing > 0
		for _, a := range n.anchors {
			if a.former && a.hash == chain.Hash(e.Hash) && e.Missing == 0 && !n.resumedFrom(a) {
				if n.resumed == nil {
					n.resumed = map[*anchor]*claim{}
				}
				n.resumed[a] = n.addClaim(r, &claim{})
			}
		}
	case e.Missing > 0:
		first := e.Seq - min(e.Missing, e.Seq) + 1
		n.fail(r.place, first, "", "%s: the node had signed them at %s, but did not find them when it started",
			missing(first, e.Seq), stamp(fromMillis(e.Time)))
	case !n.reported(n.wrongHead != "" || n.brokenAt == e.Seq+1):
		n.fail(r.place, e.Seq, "", "record %d is not the one that the node signed at %s: the log was truncated or "+
			"rewritten while the node was stopped", e.Seq, stamp(fromMillis(e.Time)))
	}
}

// readReplaced handles the first signed record of an incarnation, which either continues the chain or has begun it.
func (n *node) readReplaced(r *record, e *replacedEvent) {
	repeated := n.replaced != nil && *n.replaced == *e
	if n.replaced == nil || e.Time > n.replaced.Time {
		n.replaced = e
	}
	switch {
	case repeated:
		return
	case n.key == nil:
		n.heir, n.heirClaim = e, n.addClaim(r, &claim{})
	case !fromMillis(e.Time).Before(n.firstHead) && e.Seq >= n.heads[0].seq:
		n.readAnchorFound(r, (*anchorFoundEvent)(e))
	}
	n.remark(r.place, r.seq(), "the node was replaced; its predecessor had signed record %d at %s", e.Seq,
		stamp(fromMillis(e.Time)))
}
