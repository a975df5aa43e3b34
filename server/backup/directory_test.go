package backup

import (
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-kms/lockstep/server/backup/store"
)

// Calls to a share that was unmounted while it hung may never return.
func TestBackupsResumeAfterAHungShareIsMountedAgain(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		var mounted atomic.Bool
		var stuck atomic.Int64
		never := make(chan struct{})
		defer close(never)
		n := newNode(t, "a", store.Directory{Path: dir}, true)
		n.IsLocal = func() bool {
			if !mounted.Load() {
				stuck.Add(1)
				<-never
			}
			return false
		}
		n.start(t)

		pass(time.Minute)
		if got := n.State().Failure; !strings.Contains(got, "does not respond") {
			t.Errorf("got the failure %q, want that the destination does not respond", got)
		}
		pass(24 * time.Hour)
		if got := stuck.Load(); got >= 100 {
			t.Errorf("got %d hung calls in a day, want fewer than 100", got)
		}

		mounted.Store(true)
		pass(2 * maxRetryDelay)
		if got := n.State(); got.Made == nil || got.Failure != "" || got.Trouble != "" {
			t.Errorf("got %+v, want a backup and no failure", got)
		}
	})
}

func TestStateSaysWhetherBackupsAreLocal(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		var local atomic.Bool
		n := newNode(t, "a", store.Directory{Path: dir}, true)
		n.IsLocal = local.Load
		n.start(t)

		for _, want := range []bool{true, false} {
			local.Store(want)
			pass(relistInterval + checkInterval)
			if got := n.State().Local; got != want {
				t.Errorf("got Local %t, want %t", got, want)
			}
		}
	})
}

func TestSharesDevice(t *testing.T) {
	dir := t.TempDir()
	missing := filepath.Join(dir, "missing")
	for _, c := range []struct {
		dir    string
		others []string
		want   bool
	}{
		{dir, []string{missing, t.TempDir()}, true},
		{dir, []string{"/dev"}, false},
		{missing, []string{dir, missing}, false},
	} {
		if got := SharesDevice(c.dir, c.others...); got != c.want {
			t.Errorf("%s and %q: got %t, want %t", c.dir, c.others, got, c.want)
		}
	}
}
