package console

import (
	"strings"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/api/callers"
	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/kms"
)

// failingCallers is the result of one search for them.
type failingCallers struct {
	findings  []kms.Finding
	unchecked []string
}

// recentCallers keeps each session's result for up to a minute. The cluster page refreshes itself more often, and the
// search is made of many audited calls.
type recentCallers struct {
	sync.Mutex
	since     time.Time
	bySession map[string]*failingCallers
}

// swap returns a session's result, or nil. It then stores a new result, unless that is nil.
func (r *recentCallers) swap(session string, found *failingCallers) *failingCallers {
	r.Lock()
	defer r.Unlock()
	if time.Since(r.since) > time.Minute {
		r.since, r.bySession = time.Now(), map[string]*failingCallers{}
	}

	old := r.bySession[session]
	if found != nil {
		r.bySession[session] = found
	}
	return old
}

func addFailingCallers(v *visit, s *kms.ClusterStatusAnswer) {
	session := digest(v.authorization)
	found := v.door.callers.swap(session, nil)
	if found == nil || !v.isRefresh() {
		found = findFailingCallers(v, s.Nodes)
		v.door.callers.swap(session, found)
	}

	s.Findings = append(s.Findings, found.findings...)
	s.Unchecked = append(s.Unchecked, found.unchecked...)
}

func findFailingCallers(v *visit, nodes []kms.NodeStatus) *failingCallers {
	findings, gaps, err := callers.List(v.names(), nodes)
	if err != nil {
		gaps = []string{kms.AsError(err).Message}
	}

	found := &failingCallers{findings: status.Render(findings)}
	if len(gaps) > 0 {
		found.unchecked = []string{"Some failing callers: " + strings.TrimSuffix(strings.Join(gaps, " "), ".")}
	}
	return found
}
