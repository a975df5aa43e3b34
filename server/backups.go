package server

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/server/backup"
	"github.com/lockstep-kms/lockstep/server/backup/store"
)

// backupDiskReserve is the free space that backups always leave on a disk. The Raft log or the audit trail may be on
// the same disk, and the node cannot run without them.
const backupDiskReserve = 256 << 20

func (c *Config) validateBackup(bad func(string, ...any)) {
	b := &c.Backup
	if (b.Schedule == 0) != (b.To == "") {
		bad("backup: schedule and to go together: how often, and where to")
	}
	if b.Schedule != 0 && b.Schedule < time.Minute {
		bad("backup.schedule: at least 1m, or 0 for none")
	}
	if b.Retain != 0 && b.Retain < time.Hour {
		bad("backup.retain: at least 1h, or 0 for ever")
	}
	to, err := store.At(b.To, func(string) string { return "" })
	switch _, directory := to.(store.Directory); {
	case err != nil:
		bad("backup.to: %w", err)
	case b.To == "-":
		bad("backup.to: scheduled backups go to a directory or s3://BUCKET/PREFIX, not to standard output")
	case directory && b.To != "" && c.DataDir != "" && isInsideDir(c.DataDir, b.To):
		bad("backup.to: a backup in data_dir is lost with it; name a directory elsewhere, best on another machine")
	}
}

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
func (s *Server) openBackups(cfg Config) error {
	if cfg.Backup.Schedule == 0 {
		return nil
	}
	n := s.node
	to, err := backupStore(cfg.Backup.To)
	if err != nil {
		return err
	}
	n.Backups = &backup.Schedule{Keeper: n.Keeper, Store: to, Every: cfg.Backup.Schedule, Retain: cfg.Backup.Retain,
		MayBackUp: n.mayBackUp, OnEvent: func(event, file string) {
			n.recordEvent(event, audit.Pair{Key: "file", Value: file})
		}, Logger: s.logs.Of("service")}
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
