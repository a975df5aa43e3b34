// Package parallel lets other cores work ahead of a loop that needs its items in order.
package parallel

import (
	"iter"
	"runtime"
)

// Map yields f of each item, in the order of the items, so the outcome is that of a plain loop if f depends on its item alone. items runs on
// the caller's goroutine, a few items ahead of the loop. No call of f outlasts the loop.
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
