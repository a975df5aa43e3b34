package servicetest

import (
	"context"
	"time"

	"github.com/lockstep-kms/lockstep/service/gate"
)

// Sites implements gate.Sites for tests that make one call at a time. Site "a" has everything. The zero value has no
// sites.
type Sites struct {
	Others  []*Site
	Without int    // sum of the calls of UsedWithout
	Asked   func() // if not nil, runs once, at the end of the next call of Arrivals
}

// Site is a site beside "a". It has everything unless it is away or stuck.
type Site struct {
	Name    string
	Away    time.Duration // how long it has been out of contact; 0 if it is in contact
	StuckAt uint64        // if not 0, the last index that it gets
}

// Count implements gate.Sites.
func (s *Sites) Count() int {
	if s.Others == nil {
		return 0
	}
	return 1 + len(s.Others)
}

// UsedWithout implements gate.Sites.
func (s *Sites) UsedWithout(versions int) { s.Without += versions }

// Arrivals implements gate.Sites.
func (s *Sites) Arrivals(_ context.Context, index uint64, _ int, _ time.Duration) ([]gate.Arrival, error) {
	all := []gate.Arrival{{Site: "a", Has: true}}
	for _, o := range s.Others {
		has := o.Away == 0 && (o.StuckAt == 0 || index <= o.StuckAt)
		all = append(all, gate.Arrival{Site: o.Name, Has: has, Away: o.Away})
	}
	if asked := s.Asked; asked != nil {
		s.Asked = nil
		asked()
	}
	return all, nil
}
