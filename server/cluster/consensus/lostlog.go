package consensus

import (
	"context"
	"time"

	"github.com/lockstep-kms/lockstep/storage"
)

// A node that has lost its log knows only the configuration in its snapshot. If that makes it the sole voter, it would
// elect itself without asking anyone, and serve the snapshot. So its timeouts are endless until it has caught up with a
// leader, or an operator has chosen it in a failover or a recovery.

const never = 100 * 365 * 24 * time.Hour // Raft may double it.

// LogLost reports whether this node has lost its log's file, and has not been brought up to date since.
func (n *Node) LogLost() bool {
	n.progress.mu.Lock()
	defer n.progress.mu.Unlock()
	return n.progress.m.LogLost
}

// RecordsLostLog is LogLost for a stopped node. It is false if the node has not started since the loss.
func RecordsLostLog(log *storage.LogStore) bool {
	body, _ := log.GetNote(progressKey) // The check of the log reports damage.
	m, _ := decodeProgress(body)
	return m.LogLost
}

// resumeElections ends the state that LogLost reports.
func (n *Node) resumeElections() error {
	if !n.LogLost() {
		return nil
	}
	n.progress.mu.Lock()
	n.progress.m.LogLost, n.progress.dirty = false, true
	n.progress.mu.Unlock()

	n.elections.mu.Lock() // It also changes Raft's configuration.
	c := n.ReloadableConfig()
	c.HeartbeatTimeout, c.ElectionTimeout = n.cfg.Raft.HeartbeatTimeout, n.cfg.Raft.ElectionTimeout
	err := n.ReloadConfig(c)
	n.elections.mu.Unlock()
	if err != nil {
		return err
	}
	return n.progress.save(context.Background())
}
