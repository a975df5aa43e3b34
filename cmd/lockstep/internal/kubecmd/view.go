package kubecmd

import (
	"errors"
	"fmt"
	"sync"
)

// position is a point in the cluster's history, as given by the Lockstep-Index response header. index is a Raft log
// index, and epoch increases with every restore or recovery.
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

// observation records which key material a node encrypted with, and how far the node had applied the Raft log at that
// time. It identifies the material by id rather than by version number, because a restored cluster would reuse
// version numbers.
type observation struct {
	arn, material string
	at            position
}

// idSeparator separates the key's ARN from the material's id in the key_id that Kubernetes is given. It must not
// change, because Kubernetes stores the key_id with every object.
const idSeparator = "#"

func (s observation) name() string { return s.arn + idSeparator + s.material }

// behind reports whether s is outdated: it names other key material than known does, and it does not come from a
// later point in the cluster's history.
func (s observation) behind(known observation) bool {
	return s.name() != known.name() && !s.at.after(known.at)
}

var errBehind = errors.New("it has not seen the latest change of the key; if the cluster was replaced, restart the plugin")

// keyState is the plugin's single record of which key material is current.
type keyState struct {
	mu       sync.Mutex
	latest   observation
	keyID    string          // "" before the first observation
	reported map[string]bool // the observation names that have been reported as a key_id
}

func (v *keyState) current() (keyID string, latest observation) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.keyID, v.latest
}

// advance updates the state from an observation, or returns errBehind if the observation is outdated.
func (v *keyState) advance(s observation) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	if s.behind(v.latest) {
		return errBehind
	}
	if name := s.name(); name != v.latest.name() {
		v.keyID = name
		// Material that was current before can become current again, if an alias is moved back or a backup is
		// restored. Kubernetes forbids reusing a key_id, so add a suffix in that case.
		if v.reported[name] {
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
