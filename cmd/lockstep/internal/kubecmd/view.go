package kubecmd

import (
	"errors"
	"fmt"
	"sync"
)

// position is a point in the cluster's history, as Lockstep-Index gives it.
type position struct{ epoch, index uint64 }

func parsePosition(s string) (p position, err error) {
	if _, err := fmt.Sscanf(s, "%d.%d", &p.epoch, &p.index); err != nil {
		return p, errors.New("the answer has no Lockstep-Index header: a proxy must pass it on")
	}
	return p, nil
}

func (p position) after(q position) bool {
	return p.epoch > q.epoch || p.epoch == q.epoch && p.index > q.index
}

// sighting says which key material a node encrypted with, and how far that node was. It has the material's id rather than its version
// number, which a restored cluster would give out a second time.
type sighting struct {
	arn, material string
	at            position
}

// idSeparator ends the ARN in a key_id. Stored objects have it.
const idSeparator = "#"

func (s sighting) name() string { return s.arn + idSeparator + s.material }

// behind reports whether s shows material that had been replaced by the time of known.
func (s sighting) behind(known sighting) bool {
	return s.name() != known.name() && !s.at.after(known.at)
}

var errBehind = errors.New("it has not seen the latest change of the key; if the cluster was replaced, restart the plugin")

// view is the plugin's one opinion on which key is current.
type view struct {
	mu       sync.Mutex
	latest   sighting
	keyID    string          // "" before the first sighting
	reported map[string]bool // by name
}

func (v *view) current() (keyID string, latest sighting) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.keyID, v.latest
}

// advance takes a sighting in, unless it is behind.
func (v *view) advance(s sighting) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	if s.behind(v.latest) {
		return errBehind
	}
	if name := s.name(); name != v.latest.name() {
		v.keyID = name
		if v.reported[name] { // an alias was moved back, or a backup restored: Kubernetes forbids reusing a key_id
			v.keyID += fmt.Sprintf("%s%d.%d", idSeparator, s.at.epoch, s.at.index)
		}
		if v.reported == nil {
			v.reported = map[string]bool{}
		}
		v.reported[name] = true
	}
	if s.at.after(v.latest.at) {
		v.latest = s
	}
	return nil
}
