package verify

import (
	"fmt"
	"slices"
)

// badLines describes consecutive lines that are not valid records. In a file that mixes nodes, only what follows shows
// whose they are.
type badLines struct {
	place // of the first line
	why   error
	id    string // eventID of the first line, if it is readable
	count uint64
	near  *node // the chain of a neighboring record, or nil
}

// readError says that the rest of a file is unreadable.
type readError struct{ error }

// isTorn reports whether an interrupted write can leave such a line. No program takes it for a record.
func isTorn(why error) bool { return why == errTruncatedLine || why == errEmptyLine }

func (v *verifier) addBadLine(at place, l line, why error, near *node) {
	if all := v.chains[l.node]; l.node != "" && len(all) > 0 && !slices.Contains(all, near) {
		near = all[len(all)-1]
	}
	if len(v.bad) > 0 {
		b := v.bad[len(v.bad)-1]
		if b.file == at.file && b.order+b.count == at.order && b.near == near && b.why == why {
			b.count++
			return
		}
	}
	if len(v.bad) == maxOpen {
		v.failBad(v.bad[0], 0)
		v.bad = v.bad[1:]
	}
	v.bad = append(v.bad, &badLines{place: at, why: why, id: l.id, count: 1, near: near})
}

// takeBad removes and returns the torn lines, or the other bad lines, that follow n's last ordinary record.
func (n *node) takeBad(torn bool) (taken []*badLines) {
	all := n.v.bad
	i := len(all)
	for i > 0 && all[i-1].order > n.lastOrdinary {
		i--
	}
	rest := slices.DeleteFunc(all[i:], func(b *badLines) bool {
		if isTorn(b.why) != torn || b.near != n && (b.file != n.file || b.id != "") {
			return false
		}
		taken = append(taken, b)
		return true
	})
	n.v.bad = all[:i+len(rest)]
	return taken
}

// excuseTorn accepts the torn lines at a point where n's writes were interrupted.
func (n *node) excuseTorn() {
	for _, b := range n.takeBad(true) {
		n.remark(b.place, 0, "%v, as after an interrupted write", b.why)
	}
}

// blameBad reports the damaged lines in the place of the records from..to, and whether they can be those records.
func (n *node) blameBad(from, to uint64, beforeNotice bool) bool {
	room := uint64(0)
	for _, b := range n.takeBad(false) {
		b.near = n
		seq := from + min(room, to-from)
		if n.last == nil && to > b.count+1 {
			seq = to - b.count + 1
		}
		n.v.failBad(b, seq)
		room += b.count
		if _, unreadable := b.why.(readError); unreadable {
			room = to
		} else if b.id == "" {
			room++ // A lost newline joins two records.
		}
	}
	return to-from < room || beforeNotice && room > 0
}

// failBad reports bad lines. The parameter seq is the record that belongs there, or 0.
func (v *verifier) failBad(b *badLines, seq uint64) {
	n := b.near
	if n == nil {
		if v.chains[""] == nil {
			v.newChain("")
		}
		n = v.chains[""][0]
		n.noteFile(b.file)
	}
	if b.why == errUnchained {
		n.Unchained += b.count
	}
	text, id := b.why.Error(), b.id
	if b.count > 1 {
		text += fmt.Sprintf(" (%d lines)", b.count)
	}
	if seq == 0 {
		id = ""
	}
	n.fail(b.place, seq, id, "%s", text)
}

func (v *verifier) finishBadLines() {
	for _, b := range v.bad {
		atEnd := b.near != nil && b.order > b.near.lastOrdinary
		switch {
		case isTorn(b.why) && (atEnd || b.near == nil || v.endsChain(b)):
			if len(v.remarks) < maxFindings {
				v.remarks = append(v.remarks,
					fmt.Sprintf("%s:%d: %v, as during or after an interrupted write", b.file, b.number, b.why))
			}
		case atEnd && b.order > b.near.last.order:
			b.near.damagedEnd = true
			v.failBad(b, b.near.last.seq()+1)
		default:
			v.failBad(b, 0)
		}
	}
}

// endsChain reports whether a torn line can be the last of some chain in its file. Each chain accounts for one.
func (v *verifier) endsChain(b *badLines) bool {
	for _, all := range v.chains {
		for _, n := range all {
			if n.last != nil && n.file == b.file && n.last.order < b.order && !n.tornEnd {
				n.tornEnd = true
				return true
			}
		}
	}
	return false
}
