// Package wait polls a condition, so that tests never sleep for a guessed time.
package wait

import (
	"errors"
	"testing"
	"time"
)

// untilTimeout is how long Until waits. It is generous because the machine may be under load.
const untilTimeout = 30 * time.Second

// Until polls a cheap condition until it is true, and fails the test if that takes too long.
func Until(tb testing.TB, what string, holds func() bool) {
	tb.Helper()
	poll(tb, untilTimeout, time.Millisecond, what, func() error {
		if !holds() {
			return errors.New("the condition is still false")
		}
		return nil
	})
}

// For calls the function try until it succeeds. Once the time limit has passed, it fails the test with the last error.
func For(tb testing.TB, limit time.Duration, what string, try func() error) {
	tb.Helper()
	poll(tb, limit, 20*time.Millisecond, what, try)
}

func poll(tb testing.TB, limit, interval time.Duration, what string, try func() error) {
	tb.Helper()
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for deadline := time.Now().Add(limit); ; <-ticker.C {
		err := try()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			tb.Fatalf("%s: not within %s: %v", what, limit, err)
		}
	}
}
