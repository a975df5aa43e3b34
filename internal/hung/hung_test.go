package hung

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-kms/lockstep/internal/secret"
)

func TestCallReturnsResultsInTime(t *testing.T) {
	got, err := Call(t.Context(), new(Guard), func() (int, error) { return 7, io.EOF })
	if got != 7 || err != io.EOF {
		t.Errorf("got %d and %v, want 7 and EOF", got, err)
	}
}

func TestCallWipesALateResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		key := secret.Bytes{1}
		release := make(chan struct{})
		got, err := Within(time.Second, nil, func() (secret.Bytes, error) { <-release; return key, nil })
		if got != nil || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %d bytes and %v, want none and a timeout", len(got), err)
		}

		close(release)
		synctest.Wait()
		if key[0] != 0 {
			t.Error("the late result was not wiped")
		}
	})
}

func TestGuardResumesWhenTheStuckCallReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Guard
		release := make(chan struct{})
		read := func() (int, error) { <-release; return 7, nil }
		_, _ = Within(time.Second, &g, read)

		began := time.Now()
		if _, err := Within(time.Second, &g, read); err == nil || time.Since(began) != 0 {
			t.Errorf("got %v after %v, want an error at once", err, time.Since(began))
		}

		close(release)
		synctest.Wait()
		if got, err := Within(time.Second, &g, read); got != 7 {
			t.Errorf("got %d and %v, want 7", got, err)
		}
	})
}

func TestGuardDoesNotPauseAfterACancelledCall(t *testing.T) {
	var g Guard
	ctx, cancel := context.WithCancel(t.Context())
	_, _ = Call(ctx, &g, func() (int, error) { cancel(); <-t.Context().Done(); return 0, nil })

	if got, err := Call(t.Context(), &g, func() (int, error) { return 7, nil }); got != 7 {
		t.Errorf("got %d and %v, want 7", got, err)
	}
}

func TestGuardBoundsStuckCallsAndResumesAfterARemount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Guard
		var stuck atomic.Int64
		remount := time.Now().Add(24 * time.Hour)
		read := func() (int, error) {
			if time.Now().Before(remount) {
				stuck.Add(1)
				<-t.Context().Done()
			}
			return 7, nil
		}

		for range time.Tick(10 * time.Second) {
			if _, err := Within(time.Second, &g, read); err == nil {
				break
			}
			if late := time.Since(remount); late > time.Hour {
				t.Fatalf("calls still fail %v after the remount, want less than an hour", late)
			}
		}
		if got := stuck.Load(); got >= 60 {
			t.Errorf("got %d stuck calls in a day, want fewer than 60", got)
		}
	})
}
