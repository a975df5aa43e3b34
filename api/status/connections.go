package status

import "github.com/lockstep-kms/lockstep/kms"

// Connections returns the node's client connections, or nil if its release does not report them.
func (s *Sample) Connections() *kms.ConnectionUsage {
	get := func(name string) int64 { return int64(s.Sum(name)) }
	if get("lockstep_connections_limit") == 0 {
		return nil
	}
	return &kms.ConnectionUsage{Open: get("lockstep_connections_open"), Limit: get("lockstep_connections_limit"),
		Evicted: get("lockstep_connections_evicted_total"), Refused: get("lockstep_connections_refused_total")}
}

// JudgeConnections adds a reminder if a node has had to close connections.
func (r *Report) JudgeConnections(node string, u *kms.ConnectionUsage) {
	if u.Evicted+u.Refused > 0 {
		r.Warn(connectionsFull, node, u.Evicted, u.Refused)
	}
}
