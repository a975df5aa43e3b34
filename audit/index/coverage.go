package index

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/audit/chain"
)

// Coverage says which records a node's files lack. Times are Unix milliseconds.
type Coverage struct {
	Begins   int64            // the time of the first record
	Gaps     []Gap            // those that overlap the query's period, oldest first
	Departed map[string]int64 // when this node, as the leader, last removed or replaced each member
}

// Gap is a period in which records are missing. From is 0 if its start is unknown.
type Gap struct{ From, To int64 }

// maxGaps bounds Coverage.Gaps. Further gaps extend the last one.
const maxGaps = 5

// coverTimeout leaves most of a search's time to the search. Index.prepareCoverage does the slow part beforehand.
const coverTimeout = 300 * time.Millisecond

// prepareCoverage computes the coverage of the chunks that lack it.
func (x *Index) prepareCoverage(ctx context.Context) {
	if files, _, err := x.snapshot(ctx); err == nil {
		(&search{ctx: ctx}).cover(files)
	}
}

// A sink's first record after an outage or a restart is always one of the first two events.
var coverageEvents = newEventSet("AuditRecordsMissed", "AuditStarted", "AuditAnchorFound", "MemberRemoved",
	"MemberReplaced")

// mark is the place of a record in the chain and in time. Zero means that there is no chained record.
type mark struct {
	seq uint64
	at  int64
}

// chunkCoverage is computed once for each chunk, so that later searches read nothing for it.
type chunkCoverage struct {
	gaps     []Gap
	departed map[string]int64
	last     mark
}

// cover returns the coverage of the files, or nil if they cannot be read before the search's context ends. It goes by
// sequence numbers rather than by the sink that a notice names, because the file's path may have changed.
func (s *search) cover(files []*logFile) *Coverage {
	defer s.close()
	all := &Coverage{Departed: map[string]int64{}}
	var last mark
	files = slices.Clone(files) // They are in order of time, which a slow call can upset.
	slices.SortStableFunc(files, func(a, b *logFile) int { return cmp.Compare(a.seq, b.seq) })
	for i, f := range files {
		s.close()
		s.log = f
		if i == 0 {
			all.Begins = f.firstTime
		}
		if f.seq > last.seq+1 {
			all.add(&s.q, Gap{last.at, f.firstTime})
		}
		for _, c := range append(slices.Clip(f.chunks), f.tailChunk) {
			if c == nil {
				continue
			}
			part := c.coverage.Load()
			if part == nil {
				var err error
				if part, err = s.coverChunk(c); err != nil {
					return nil
				}
				c.coverage.Store(part)
			}
			for _, g := range part.gaps {
				all.add(&s.q, g)
			}
			for member, at := range part.departed {
				all.Departed[member] = max(all.Departed[member], at)
			}
			last = part.last
		}
	}
	return all
}

func (c *Coverage) add(q *Query, g Gap) {
	g = Gap{min(g.From, g.To), max(g.From, g.To)} // Record times can go backward.
	switch n := len(c.Gaps); {
	case g.To < q.From || q.To != 0 && g.From > q.To:
	case n == maxGaps || n > 0 && g.From <= c.Gaps[n-1].To:
		c.Gaps[n-1] = Gap{min(c.Gaps[n-1].From, g.From), max(c.Gaps[n-1].To, g.To)}
	default:
		c.Gaps = append(c.Gaps, g)
	}
}

func (s *search) coverChunk(c *chunk) (*chunkCoverage, error) {
	if err := errors.Join(s.ctx.Err(), s.openChunk(c)); err != nil {
		return nil, err
	}
	events, err := s.columnReader.column(colEvent)
	if err != nil {
		return nil, err
	}
	offsets, err := s.columnReader.column(colOffset)
	if err != nil {
		return nil, err
	}
	part := &chunkCoverage{departed: map[string]int64{}}
	var stopped int64 // the time of the last record before the latest start
	var known mark    // of the last row that was read
	knownRow := 0
	for i := range c.rows {
		if 0 < i && i < c.rows-1 && !coverageEvents.has(columnValue(events, i)) {
			continue
		}
		offset := c.start + int64(columnValue(offsets, i))
		line, err := s.readLine(c, i, offset)
		if err != nil {
			return nil, err
		}
		before, err := s.markBefore(offset)
		if err != nil {
			return nil, err
		}
		here := s.markOf(line)
		if known.seq > 0 && before.seq >= known.seq+uint64(i-knownRow) { // Lines in between are damaged or gone.
			part.gaps = append(part.gaps, Gap{known.at, before.at})
		}
		known, knownRow = here, i
		if before.seq > 0 && here.seq > before.seq+1 {
			part.gaps = append(part.gaps, Gap{before.at, here.at})
		}
		var details struct {
			Member       string
			Missing      int64
			PossibleLoss bool
		}
		_ = json.Unmarshal(line[s.rec.Details.From:s.rec.Details.To], &details) // Not every record has details.
		switch name := string(s.rec.Name); {
		case name == "AuditStarted":
			if stopped = before.at; details.PossibleLoss { // A power loss leaves no gap in the numbers.
				part.gaps = append(part.gaps, Gap{stopped, here.at})
			}
		case name == "AuditAnchorFound" && details.Missing > 0: // The files were cut or lost while the node was down.
			part.gaps = append(part.gaps, Gap{stopped, here.at})
		case name == "MemberRemoved", name == "MemberReplaced":
			part.departed[details.Member] = here.at
		}
	}
	part.last, err = s.markBefore(c.end)
	return part, err
}

// markOf parses a line into s.rec, and returns its mark.
func (s *search) markOf(line []byte) mark {
	link, err := chain.ReadLink(line)
	if s.rec.Read(line) != nil || err != nil {
		s.rec.Record = chain.Record{}
		return mark{}
	}
	return mark{link.Seq, s.rec.At}
}

// markBefore returns the mark of the last record before an offset of the open file. It skips torn lines.
func (s *search) markBefore(offset int64) (mark, error) {
	for size := int64(4096); size <= maxLine && offset > 0; size *= 16 {
		b := make([]byte, min(size, offset))
		if n, err := s.file.ReadAt(b, offset-int64(len(b))); n < len(b) {
			return mark{}, err
		}
		for _, line := range slices.Backward(bytes.Split(b, []byte{'\n'})) {
			if m := s.markOf(line); m.seq > 0 {
				return m, nil
			}
		}
	}
	return mark{}, nil
}
