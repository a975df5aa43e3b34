package server

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/sys"
	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/server/backup"
	"github.com/lockstep-kms/lockstep/server/backup/store"
	"github.com/lockstep-kms/lockstep/server/config"
)

// backupDiskReserve is the free space that backups always leave on a disk. The Raft log or the audit trail may be on
// the same disk, and the node cannot run without them.
const backupDiskReserve = 256 << 20

// backupStore returns the store for a backup destination, which is a directory or an S3 URL. It does not access the
// destination.
func backupStore(to string) (store.Store, error) {
	if !strings.HasPrefix(to, store.Scheme) {
		return store.Directory{Path: to, MinFreeBytes: backupDiskReserve}, nil
	}
	b, err := store.NewBucket(to, os.Getenv)
	if err != nil {
		return nil, fmt.Errorf("backup.to: %w", err)
	}
	return b, nil
}

// openBackups starts scheduled backups, if they are configured.
func (s *Server) openBackups(cfg config.Node) error {
	if cfg.Backup.Schedule == 0 {
		return nil
	}
	n := s.node
	to, err := backupStore(cfg.Backup.To)
	if err != nil {
		return err
	}
	n.Backups = &backup.Schedule{Keeper: n.Keeper, Store: to, Every: cfg.Backup.Schedule, Retain: cfg.Backup.Retain,
		To: cfg.Backup.To, Confirm: n.cluster.Confirm, MayBackUp: n.mayBackUp, OnEvent: func(event, file string) {
			n.recordEvent(event, audit.Pair{Key: "file", Value: file})
		}, Logger: s.logs.Of("service")}
	if dir, err := filepath.Abs(cfg.Backup.To); err == nil && !strings.HasPrefix(cfg.Backup.To, store.Scheme) {
		n.Backups.To = dir
		// If the data has a disk of its own, the mount point of a missing share is on the root file system.
		n.Backups.IsLocal = func() bool { return backup.SharesDevice(dir, cfg.DataDir, "/") }
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { defer close(done); n.Backups.Run(ctx) }()
	s.closeOnShutdown("backups", func() error {
		cancel()
		select {
		case <-done:
		case <-time.After(shutdownWait): // The backup may be stuck on a destination that does not respond.
		}
		return nil
	})
	return nil
}

// mayBackUp reports whether this node may make a backup: it must be unsealed and, as far as it can tell, up to date
// with the cluster. The second result reports whether the node is the leader.
func (n *node) mayBackUp() (may, leads bool) {
	st := n.cluster.Status()
	return !n.catalog.Sealed() && st.Lease > 0 && st.Quarantined == "" && !st.Split && st.ClockOK, st.Leader
}

// healthForOperators is like Health, and also names the destination of a backup that is to be merged.
func (n *node) healthForOperators() sys.Health {
	h := n.Health()
	if h.Backup != nil && h.Backup.Ahead != "" {
		h.Backup.Destination = n.Backups.To
	}
	return h
}
