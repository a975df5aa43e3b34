package server

import (
	"context"
	"path/filepath"
	"runtime"
	"time"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/internal/tick"
	"github.com/lockstep-kms/lockstep/server/backup"
)

// sealAfterRestore seals the node after a restore has replaced the state. The node's memory still holds the old state,
// and the restored state may use different keys.
func (n *node) sealAfterRestore() {
	defer n.releaseMemorySoon()
	n.relay.Drop()
	n.sealHistory.record(n.unsealer.Close)
	defer n.collector.Wipe("the cluster was restored")
	defer n.lockBarrier()()
	n.catalog.Seal()
	n.anchors.Forget()
	n.log.Warn("the cluster was restored from a backup: the node is sealed; unseal it with the backup's key shares")
	n.recordEvent(eventSealed, audit.Pair{Key: "reason", Value: "a restore"})
}

// freeRestoredUpload collects the garbage of a large restore, before the catalog is built. The collector lets the heap
// grow to twice the size that it last found in use, and it may last have seen the restored state together with the
// uploaded backup and the replaced state.
func (n *node) freeRestoredUpload() {
	const largeUpload = 256 // parts, which is about 32 MB
	v := n.fsm.View()
	if s, _ := v.Restored(); v.Held() && s.Parts >= largeUpload {
		runtime.GC()
	}
}

// managePreRestoreBackups sets the directory for the backups that the node saves automatically before a restore. It
// also starts a task that removes each of these backups when it expires.
func (s *Server) managePreRestoreBackups() {
	n := s.node
	n.PreviousDir = filepath.Join(n.dir.Path(), "before-restore")
	n.MarksFile = filepath.Join(n.dir.Path(), backup.MarksFileName)
	if err := n.SweepPrevious(context.Background()); err != nil {
		n.log.Warn("an unfinished backup from before a restore could not be removed", "error", err)
	}
	s.runInBackground("states from before restores", func(ctx context.Context) {
		for tick.Wait(ctx, 10*time.Minute) {
			if may, _ := n.mayBackUp(); !may || n.rejoins.KeepsUnsettled() {
				// These backups are kept until an operator has released the restore. A node that is not up to date
				// cannot tell whether that has happened, nor can one whose restore may be part of a former state.
				continue
			}
			removed, err := n.RemovePrevious()
			for _, file := range removed {
				n.recordEvent("PreviousStateRemoved", audit.Pair{Key: "file", Value: file})
			}
			if err != nil {
				n.log.Warn("a state from before a restore could not be removed", "error", err)
			}
		}
	})
}
