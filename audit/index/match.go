package index

import (
	"bytes"
	"math"
	"math/bits"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/audit/chain"
)

// predicate requires a given value in at least one of several columns.
type predicate struct {
	columns         uint32 // a bit set
	want, mask      uint32
	negated         bool
	tested, matched int // rows tested so far, and rows that matched
}

// cost ranks predicates by their results so far. A cheaper predicate rules out more rows for each column that it reads.
// The search applies the cheapest predicate first, and reads no more columns of a chunk once all its rows are ruled
// out.
func (p *predicate) cost() float64 {
	return float64(bits.OnesCount32(p.columns)) / -math.Log((float64(p.matched)+0.5)/(float64(p.tested)+1))
}

// compile converts the query to column predicates, with the most selective first.
func (q *Query) compile() (all []predicate) {
	add := func(columns uint32, text string) {
		if text != "" {
			all = append(all, predicate{columns: columns, want: hashText([]byte(text)), mask: math.MaxUint32})
		}
	}
	add(1<<colEventID, q.EventID)
	add(1<<colRequestID, q.RequestID)
	add(0b11<<colResource, q.Key)
	if isARN(q.Principal) {
		add(0b11<<colPrincipal|originColumns, q.Principal)
	} else {
		add(0b11<<colPrincipalID|originColumns, q.Principal)
	}
	add(1<<colError, q.Error)
	if q.Failed || q.Succeeded {
		all = append(all, predicate{columns: 1 << colError, mask: math.MaxUint32, negated: q.Failed})
	}
	add(1<<colSource, q.Source)
	if q.Event != "" || q.ReadOnly != nil {
		p := predicate{columns: 1 << colEvent}
		if q.Event != "" {
			p.want, p.mask = hashEvent([]byte(q.Event), false), math.MaxUint32-1
		}
		if q.ReadOnly != nil {
			p.mask |= 1
			if *q.ReadOnly {
				p.want |= 1
			}
		}
		all = append(all, p)
	}
	add(0b111<<colAccount, q.Account)
	if !q.All {
		add(0b111<<colAccount, q.Visible)
	}
	return all
}

// matches reports whether the record satisfies the query. It compares the record's actual values, whereas the index
// compares only their hashes.
func (q *Query) matches(rec *chain.Record) bool {
	is := func(want string, texts ...[]byte) bool {
		return want == "" || slices.ContainsFunc(texts, func(t []byte) bool { return string(t) == want })
	}
	told := q.visibleFields(rec)
	rec = &told
	r := rec.Resources
	principals := [][]byte{rec.PrincipalID, rec.AccessKeyID, rec.OriginID, rec.OriginName}
	if isARN(q.Principal) {
		principals = [][]byte{rec.ARN, rec.Issuer, rec.OriginName, rec.Claim}
	}
	return rec.Timed && rec.At >= q.From && (q.To == 0 || rec.At <= q.To) &&
		is(q.Principal, principals...) && is(q.Key, r[0].ARN, r[1].ARN) &&
		is(q.Event, rec.Name) && is(q.Source, rec.Address) && is(q.Error, rec.ErrorCode) && is(q.RequestID, rec.RequestID) && is(q.EventID, rec.EventID) &&
		is(q.Account, rec.Account, r[0].Account, r[1].Account) && (q.All || q.Visible != "" && is(q.Visible, rec.Account, r[0].Account, r[1].Account)) &&
		q.Subtree.match(rec) && (!q.Succeeded || len(rec.ErrorCode) == 0) && (!q.Failed || len(rec.ErrorCode) > 0) &&
		(q.ReadOnly == nil || *q.ReadOnly == rec.ReadOnly)
}

func isARN(s string) bool { return strings.HasPrefix(s, "arn:") }

// hides reports whether a resource of the record must be hidden from the viewing account.
func (q *Query) hides(rec *chain.Record, r *chain.Resource) bool {
	return !q.All && (len(rec.ErrorCode) > 0 || q.isForeign(rec)) && r.At.To > 0 && string(r.Account) != q.Visible
}

// redact returns a copy of the line without the parts that the viewing account may not see. It returns nil if the line
// cannot be redacted, because it is not in Lockstep's format.
func (q *Query) redact(line []byte, rec *chain.Record) []byte {
	if q.isForeign(rec) {
		return q.redactForeign(line, rec)
	}
	const name = `,"resources":`
	var kept []byte
	hidden := false
	for i := range rec.Resources {
		if r := &rec.Resources[i]; q.hides(rec, r) {
			hidden = true
		} else if r.At.To > 0 {
			kept = append(append(kept, ','), line[r.At.From:r.At.To]...)
		}
	}
	if !hidden {
		return bytes.Clone(line)
	}
	before, ok := bytes.CutSuffix(line[:rec.Listed.From], []byte(name))
	if !ok || rec.More || line[rec.Listed.To-1] != ']' {
		return nil
	}
	out := bytes.Clone(before)
	if kept != nil {
		kept[0] = '['
		out = append(append(append(out, name...), kept...), ']')
	}
	return append(out, line[rec.Listed.To:]...)
}
