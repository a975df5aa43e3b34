package fsm

import (
	"strings"
	"sync/atomic"

	"github.com/lockstep-kms/lockstep/storage"
)

// A restore builds the new state while the old one still holds the staged parts, which have the same bytes. The parts
// cannot be dropped early, because the restore may fail and earlier views may be read at any time. Instead, each part
// that has been read gives up its own copy, and refers to the bodies of the new records. Its content never changes.

// minSharedBody is the size from which referring to a body takes less memory than a copy.
const minSharedBody = 128

// part is the body of a live KindStaged record. It is safe for concurrent use.
type part struct{ pieces atomic.Pointer[[]string] }

func (p *part) String() string { return strings.Join(*p.pieces.Load(), "") }

// forKind moves the body of a new entry into a part, if the record is one.
func (e *entry) forKind(kind Kind) *entry {
	if kind != KindStaged || e.deleted() {
		return e
	}

	p := new(part)
	p.pieces.Store(&[]string{e.body()})
	return &entry{revision: e.revision, stamp: e.stamp, data: strings.Clone(e.header()), part: p}
}

// freeParts rebuilds the tree of the parts after the last one is deleted. The two halves of a tree node that was split
// share an array. So a half with only old tombstones, which never changes, would keep the other's parts in memory.
func (s *state) freeParts() {
	rebuilt := storage.NewTreeOfStrings[ID, *entry]()
	s.records[KindStaged].All(func(id ID, e *entry) bool {
		rebuilt.Load(id, e)
		return true
	})
	s.records[KindStaged] = rebuilt
}

// partSharer follows a restorer through a staged snapshot, and rebuilds each part from the new records.
type partSharer struct {
	tables *tables
	stage  StageID
	next   uint32 // the number of the part after the current one

	current *part    // nil after the last part, or after a difference
	pieces  []string // the new pieces of the current part
	rest    string   // the end of the current part, which pieces does not cover yet
}

func (t *tables) shareParts(stage StageID) *partSharer {
	p := &partSharer{tables: t, stage: stage}
	p.advance()
	p.add(string(snapshotHead()))
	return p
}

func (p *partSharer) advance() {
	p.current = nil
	p.pieces = nil
	if e, ok := p.tables.records[KindStaged].Get(p.stage.PartID(p.next)); ok {
		p.current = e.part
		p.rest = e.body()
	}
	p.next++
}

// addSection takes the next section, after its records were added to the new state.
func (p *partSharer) addSection(s *section) {
	done := 0
	for _, r := range s.records {
		if len(r.Body) >= minSharedBody {
			p.add(string(s.raw[done:r.bodyAt]))
			p.add(r.entry.body())
			done = r.bodyAt + len(r.Body)
		}
	}
	p.add(string(s.raw[done:]))
}

// add takes the next bytes of the snapshot. It compares them with the part, so that no caller can alter the state.
func (p *partSharer) add(piece string) {
	for piece != "" && p.current != nil {
		n := min(len(piece), len(p.rest))
		if piece[:n] != p.rest[:n] {
			p.current = nil
			return
		}

		p.pieces = append(p.pieces, piece[:n])
		piece = piece[n:]
		p.rest = p.rest[n:]
		if p.rest == "" {
			p.current.pieces.Store(new(p.pieces))
			p.advance()
		}
	}
}
