package server

import (
	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/internal/platform"
	"github.com/lockstep-kms/lockstep/server/memory"
)

const (
	// reservedFiles is kept for peers, storage, audit files, backups and outbound calls.
	reservedFiles = 1024
	// minReservedFiles is kept even from a configured limit, because a node without files cannot write its logs.
	minReservedFiles = 128
	// memoryPerConnection covers the buffers and the goroutine of a TLS connection.
	memoryPerConnection = 64 << 10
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

func automaticConnections(files int, memory int64) int {
	byMemory := min(memory/4/memoryPerConnection, door.DefaultMaxConnections)
	return min(filesForClients(files, reservedFiles), int(byMemory))
}
