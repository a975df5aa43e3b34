package server

import (
	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/internal/platform"
	"github.com/lockstep-kms/lockstep/server/memory"
)

const (
	// reservedFiles is kept for peers, storage, audit files, backups and outbound calls.
	reservedFiles = 1024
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
	if configured > filesForClients(files) {
		s.log.Warn("limits.max_connections leaves too few files for storage and the audit log; lower it, or raise "+
			"the open-file limit", "open_file_limit", files, "safe_maximum", filesForClients(files))
	}
	return func() int { return configured }
}

func filesForClients(files int) int { return files - min(reservedFiles, files/2) }

func automaticConnections(files int, memory int64) int {
	return min(filesForClients(files), int(min(memory/4/memoryPerConnection, door.DefaultMaxConnections)))
}
