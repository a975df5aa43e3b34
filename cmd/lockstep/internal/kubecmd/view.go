package kubecmd

import (
	"errors"
	"fmt"
	"sync"
)

// logPosition is a point in the cluster's history, as given by the Lockstep-Index response header. index is a Raft log
// index, and epoch increases with every restore or recovery.
type logPosition struct{ epoch, index uint64 }

func parsePosition(s string) (p logPosition, err error) {
	if _, err := fmt.Sscanf(s, "%d.%d", &p.epoch, &p.index); err != nil {
		return p, errors.New("the response has no Lockstep-Index header: if you use a proxy, configure it to " +
			"forward this header")
	}
	return p, nil
}

func (p logPosition) after(q logPosition) bool {
	return p.epoch > q.epoch || p.epoch == q.epoch && p.index > q.index
}

// materialObservation records which key material a node encrypted with, and how far the node had applied the Raft log
// at that time. It identifies the material by id rather than by version number, because a restored cluster would reuse
// version numbers.
type materialObservation struct {
	arn, materialID string
	position        logPosition
}

// idSeparator separates the key's ARN from the material's id in the key_id that Kubernetes is given. It must not
// change, because Kubernetes stores the key_id with every object.
const idSeparator = "#"

func (s materialObservation) baseKeyID() string { return s.arn + idSeparator + s.materialID }

// isOlderThan reports whether s is outdated compared with the known observation. That is the case if the two name
// different key material, and s comes from the same or an earlier log position.
func (s materialObservation) isOlderThan(known materialObservation) bool {
	return s.baseKeyID() != known.baseKeyID() && !s.position.after(known.position)
}

var errStaleNode = errors.New("the node has not seen the latest change to the key; if the cluster was replaced, " +
	"restart the plugin")

// keyState is the plugin's single record of which key material is current.
type keyState struct {
	mu             sync.Mutex
	latest         materialObservation
	keyID          string          // "" before the first observation
	reportedKeyIDs map[string]bool // the baseKeyID values that have been reported as a key_id
}

func (v *keyState) current() (keyID string, latest materialObservation) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.keyID, v.latest
}

// advance updates the state from an observation, or returns errStaleNode if the observation is outdated.
func (v *keyState) advance(s materialObservation) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	if s.isOlderThan(v.latest) {
		return errStaleNode
	}
	if name := s.baseKeyID(); name != v.latest.baseKeyID() {
		v.keyID = name
		// Material that was current before can become current again, if an alias is moved back or a backup is
		// restored. Kubernetes forbids reusing a key_id, so add a suffix in that case.
		if v.reportedKeyIDs[name] {
			v.keyID += fmt.Sprintf("%s%d.%d", idSeparator, s.position.epoch, s.position.index)
		}
		if v.reportedKeyIDs == nil {
			v.reportedKeyIDs = map[string]bool{}
		}
		v.reportedKeyIDs[name] = true
	}
	if s.position.after(v.latest.position) {
		v.latest = s
	}
	return nil
}
