package main

import (
	"context"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/lockstep-kms/lockstep/internal/tick"
)

// paceGarbage keeps the garbage collector's target in step with the heap until ctx ends, unless GOGC is set.
//
// By default the runtime lets as much garbage accumulate as there is live data, because a collection has to read that
// data. But it reads only objects with pointers, and the values of secrets have none. A node that holds many would
// double its memory for no gain.
func paceGarbage(ctx context.Context, ballast uint64) {
	if os.Getenv("GOGC") != "" {
		return
	}
	heap := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/heap:bytes"}}
	for percent := defaultGCPercent; tick.Wait(ctx, time.Second); {
		metrics.Read(heap)
		if next := gcPercent(heap[0].Value.Uint64(), heap[1].Value.Uint64(), ballast); next != percent {
			percent = next
			debug.SetGCPercent(percent)
		}
	}
}

const defaultGCPercent = 100

// gcPercent returns how much garbage may accumulate, in percent of the live heap. scanned is the part of the heap that
// has pointers. The garbage may reach twice that part, which leaves the default to a heap that is full of keys, and at
// least the ballast's size and a twentieth of the heap, so that collections stay rare.
func gcPercent(live, scanned, ballast uint64) int {
	if live <= 2*ballast {
		return defaultGCPercent
	}
	garbage := max(2*scanned, ballast, live/20)
	return int(min(defaultGCPercent, (100*garbage+live-1)/live))
}
