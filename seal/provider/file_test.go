package provider

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// A stopping node waits for its provider, and health reports only attempts that have ended.
func TestKeyFileOnAHungMount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "unseal.key")
		if err := WriteFile(path); err != nil {
			t.Fatal(err)
		}

		var stuck atomic.Int32
		back := time.Now().Add(time.Minute)
		defer func() { statKeyFile = os.Stat }()
		statKeyFile = func(path string) (fs.FileInfo, error) {
			if time.Now().Before(back) {
				stuck.Add(1)
				<-t.Context().Done() // Mounting the share again does not end this call.
			}
			return os.Stat(path)
		}

		p, err := newWith(SchemeFile+path, emptyEnv)
		if err != nil {
			t.Fatal(err)
		}
		for range 3 {
			ctx, cancel := context.WithCancel(t.Context())
			time.AfterFunc(time.Millisecond, cancel)
			if _, err := p.Decrypt(ctx, "cluster", "name", nil); !errors.Is(err, context.Canceled) {
				t.Errorf("a cancelled call returned %v, want its cancellation", err)
			}
		}

		var callers sync.WaitGroup
		for range 3 {
			callers.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				_, err := p.Decrypt(ctx, "cluster", "name", nil)
				if want := path + " does not respond"; err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("the error is %v, want %q", err, want)
				}
			})
		}
		callers.Wait()
		if _, _, err := p.Encrypt(t.Context(), "cluster", make([]byte, keySize)); err == nil {
			t.Error("a call without a deadline waited for the mount, want an error")
		}
		if got := stuck.Load(); got != 1 {
			t.Errorf("%d threads wait for the mount, want 1", got)
		}

		<-time.After(time.Until(back))
		checkUnseals(t, p)
	})
}
