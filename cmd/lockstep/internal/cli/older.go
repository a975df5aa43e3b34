package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/kms"
)

// This file tells the user that the command is older than the cluster. It compares levels, because a build may have any
// name for a version.

// levelTimeout bounds the request for a node's level, which delays an error that is already known.
const levelTimeout = time.Second

// NoteLevel records a level that the cluster or its backup has, for SayIfOlder.
func (a *App) NoteLevel(level uint32) {
	if a.stored != nil && level > a.Level {
		a.stored.laterLevel.Store(level)
	}
}

// NoteLevels is like NoteLevel for a node's answer, which may be nil. The next level counts too, so that the user hears
// of it while the upgrade can still be held.
func (a *App) NoteLevels(l *kms.LevelAnswer) {
	if l != nil {
		a.NoteLevel(max(l.Taken, l.Next))
	}
}

// SayIfOlder takes the result of a command, and says so if the command is older than the cluster. It adds that to an
// error, because scripts expect a single line. After a success it prints it to standard error.
func (a *App) SayIfOlder(ctx context.Context, err error) error {
	if a.stored == nil {
		return err
	}
	if refusal, ok := errors.AsType[*client.Error](err); ok && !IsTransient(err) {
		a.askLevel(ctx, refusal.Addr)
	}
	level := a.stored.laterLevel.Load()
	if level == 0 {
		return err
	}
	note := fmt.Sprintf("this command (%s) is older than the cluster: install release %d or later on this machine",
		a.Version, level)
	if err != nil {
		return fmt.Errorf("%w (%s)", err, note)
	}
	fmt.Fprintln(a.Err, "lockstep:", note)
	return nil
}

// askLevel notes the level of a node that has refused a request. It ignores failures, because the refusal matters more.
func (a *App) askLevel(ctx context.Context, addr string) {
	c, err := a.ConnectAnonymously(addr)
	if err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, levelTimeout)
	defer cancel()
	if h, err := c.Health(ctx); err == nil {
		a.NoteLevels(h.Level)
	}
}
