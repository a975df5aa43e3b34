package server

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

const (
	usageWriteInterval     = time.Hour   // interval between writes of the key usage held in memory
	finalUsageWriteTimeout = time.Second // timeout for the last write before a node is sealed or stops
)

// startUsageWriter starts a task that saves this node's in-memory record of key usage to the cluster every hour, and
// once more when the node stops.
func (s *Server) startUsageWriter() {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		// Randomize the first wait, so that nodes that start together write at different times.
		for wait := usageWriteInterval/2 + rand.N(usageWriteInterval/2); ; wait = usageWriteInterval {
			select {
			case <-ctx.Done():
				return
			case <-time.After(wait):
				s.node.writeUsage(ctx, time.Minute)
			}
		}
	}()
	s.closeOnShutdown("key usage", func() error {
		cancel()
		<-done
		patient, cancel := s.shutdownContext()
		defer cancel()
		s.node.writeUsage(patient, finalUsageWriteTimeout)
		return nil
	})
}

// writeUsage writes the key usage that this node holds in memory. If the write fails, the next write includes the data.
// If there is no next write, at most an hour of usage is lost.
func (n *node) writeUsage(ctx context.Context, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if err := n.service.WriteUsage(ctx); err != nil && kms.CodeOf(err) != kms.CodeSealed && kms.CodeOf(err) != kms.CodeNotInitialized {
		n.log.Warn("key usage data could not be saved", "error", err)
	}
}
