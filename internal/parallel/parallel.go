// Package parallel processes the items of a sequence on several cores while preserving their order.
package parallel

import (
	"iter"
	"runtime"
)

// Map calls f on the items concurrently and yields the results in the order of the items. If f depends only on its
// item, the outcome is the same as that of a plain loop. The items are read on the caller's goroutine, a few ahead of
// the results. All calls of f have returned when the loop ends.
func Map[T, R any](items iter.Seq[T], f func(T) R) iter.Seq[R] {
	return func(yield func(R) bool) {
		var begun []chan R // oldest first
		next := func() R {
			oldest := begun[0]
			begun = begun[1:]
			return <-oldest
		}
		defer func() {
			for len(begun) > 0 {
				next()
			}
		}()
		for item := range items {
			done := make(chan R, 1)
			go func() { done <- f(item) }()
			if begun = append(begun, done); len(begun) > 2*runtime.GOMAXPROCS(0) && !yield(next()) {
				return
			}
		}
		for len(begun) > 0 && yield(next()) {
		}
	}
}
