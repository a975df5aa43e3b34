package server

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

const (
	usageEvery = time.Hour   // interval between writes of the key usage held in memory
	usageGrace = time.Second // timeout for the last write before a node is sealed or stops
)

// openUsage starts a task that saves this node's in-memory record of key usage to the cluster every hour, and once more
// when the node stops.
func (s *Server) openUsage() {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		// Randomize the first wait, so that nodes that start together write at different times.
		for wait := usageEvery/2 + rand.N(usageEvery/2); ; wait = usageEvery {
			select {
			case <-ctx.Done():
				return
			case <-time.After(wait):
				s.node.writeUsage(ctx, time.Minute)
			}
		}
	}()
	s.closeLater("key usage", func() error {
		cancel()
		<-done
		patient, cancel := s.shutdownContext()
		defer cancel()
		s.node.writeUsage(patient, usageGrace)
		return nil
	})
}

// writeUsage writes the key usage that this node holds in memory. If the write fails, the next write includes the data.
// If there is no next write, at most an hour of usage is lost.
func (n *node) writeUsage(ctx context.Context, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if err := n.service.WriteUsage(ctx); err != nil && kms.CodeOf(err) != kms.CodeSealed && kms.CodeOf(err) != kms.CodeNotInitialized {
		n.log.Warn("the last use of keys could not be written", "error", err)
	}
}
