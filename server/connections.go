package server

import (
	"time"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/internal/connlimit"
	"github.com/lockstep-kms/lockstep/internal/platform"
	"github.com/lockstep-kms/lockstep/server/memory"
)

const (
	// reservedFiles is kept for peers, storage, audit files, backups and outbound calls.
	reservedFiles = 1024
	// minReservedFiles is kept even from a configured limit, because a node without files cannot write its logs.
	minReservedFiles = 128
	// nodeMemory is set aside for the node itself before connections are counted at their lowest cost.
	nodeMemory = 256 << 20
)

// connectionLimit returns the function that gives the limit of client connections. The automatic limit follows the
// memory limit, which can change while the node runs.
func (s *Server) connectionLimit(configured int) func() int {
	files := platform.OpenFileLimit()
	if configured == 0 {
		return func() int { return automaticConnections(files, memory.Available()) }
	}
	most := filesForClients(files, minReservedFiles)
	if configured > most {
		s.log.Warn("limits.max_connections is capped by the open-file limit; raise that to allow more",
			"open_file_limit", files, "max_connections", most)
	}
	return func() int { return min(configured, most) }
}

func filesForClients(files, reserve int) int { return files - min(reserve, files/2) }

// connectionFloor returns the function that says how far large requests can lower the limit, or nil if they cannot.
func connectionFloor(configured int) func() int {
	if configured != 0 {
		return nil
	}
	files := platform.OpenFileLimit()
	return func() int { return connectionsIn(files, memory.Available(), connlimit.MaxCost) }
}

func automaticConnections(files int, memory int64) int {
	return max(connectionsIn(files, memory-nodeMemory, connlimit.MinCost),
		connectionsIn(files, memory, connlimit.MaxCost))
}

// connectionsIn returns how many connections of the given cost fit into the open files, and half of the memory.
func connectionsIn(files int, memory, cost int64) int {
	return min(filesForClients(files, reservedFiles), int(min(memory/2/cost, door.DefaultMaxConnections)))
}

// minAbandonedRate is how many connections a second must be abandoned for a warning. Probes stay below it.
const minAbandonedRate = 10

// abandonment finds out whether most TLS clients keep giving up before their handshake.
type abandonment struct {
	last    connlimit.Stats
	at      time.Time // of last
	periods int       // how many in a row were bad
}

// check warns after two periods, because the backlog of a short pause is abandoned too.
func (a *abandonment) check(s connlimit.Stats, now time.Time) []warning {
	if period := now.Sub(a.at); period >= watchInterval/2 { // A check can also be triggered early.
		abandoned := s.Abandoned - a.last.Abandoned
		a.periods++
		if abandoned <= s.Handshakes-a.last.Handshakes || float64(abandoned) < minAbandonedRate*period.Seconds() {
			a.periods = 0
		}
		a.last = s
		a.at = now
	}

	if a.periods < 2 {
		return nil
	}
	return []warning{{text: "most clients give up before the node can begin their TLS handshake", urgent: true}}
}
