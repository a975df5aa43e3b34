// Package memory keeps a node within its memory limit. It takes the limit from the process's cgroup, and tells how much
// of it is left for requests. A node that is killed for lack of memory restarts sealed, so it sheds load instead.
package memory

import (
	"context"
	"errors"
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"sync/atomic"
	"time"

	"github.com/KimMachineGun/automemlimit/memlimit"

	"github.com/lockstep-kms/lockstep/internal/tick"
	"github.com/lockstep-kms/lockstep/kms"
)

const (
	// runtimePercent is the share of the cgroup's limit that the Go runtime gets. The rest is for the program's code
	// and the kernel's buffers.
	runtimePercent = 90
	// usablePercent is the share of the runtime's limit that the node may have in use. The rest is for garbage.
	usablePercent = 80

	cgroupInterval = 20 * time.Second      // between two readings of the cgroup's limit
	maxSampleAge   = 10 * time.Millisecond // how long a reading of the runtime's figures is reused
	maxFullAge     = 5 * time.Second       // how long the memory counts as full without a new garbage collection

	shortAfterRefusal = 5 * time.Minute
)

// FollowCgroup sets the Go runtime's memory limit from the cgroup, and keeps it up to date until ctx ends. An operator
// can thus raise the limit without a restart. FollowCgroup does nothing if GOMEMLIMIT is set.
func FollowCgroup(ctx context.Context) { follow(ctx, memlimit.FromCgroup, debug.SetMemoryLimit) }

func follow(ctx context.Context, read func() (uint64, error), set func(int64) int64) {
	if os.Getenv("GOMEMLIMIT") != "" {
		return
	}
	update := func() {
		// After any other error the limit stays as it is. Systems without cgroups always give such an error.
		if limit, err := read(); err == nil {
			set(int64(min(limit, math.MaxInt64)) / 100 * runtimePercent)
		} else if errors.Is(err, memlimit.ErrNoLimit) {
			set(math.MaxInt64)
		}
	}
	update()
	go func() {
		for tick.Wait(ctx, cgroupInterval) {
			update()
		}
	}()
}

// Available returns the Go runtime's memory limit, or the physical memory if that is less.
func Available() int64 {
	limit := debug.SetMemoryLimit(-1)
	if physical, err := physicalMemory(); err == nil {
		return min(limit, int64(physical))
	}
	return limit
}

var physicalMemory = sync.OnceValues(memlimit.FromSystem)

// Usage is the process's memory in bytes.
type Usage struct {
	// Limit is the most that the node may have in use. It is 0 if there is no limit.
	Limit int64
	// Used is the heap that the last garbage collection found alive, together with the runtime's own memory.
	Used int64

	collections uint64
}

// Monitor watches the process's memory. It reads the figures when it is asked, so that an idle node need not wake up.
// It is safe for concurrent use.
type Monitor struct {
	read    func() Usage
	collect func()
	started time.Time

	sampled    atomic.Int64 // age of the Monitor at the last sample, in nanoseconds
	spare      atomic.Int64
	refused    atomic.Uint64
	shortUntil atomic.Int64 // age of the Monitor until which the last refusal counts for Short

	mu          sync.Mutex
	collections uint64        // number of garbage collections at the last sample; guarded by mu
	collected   time.Duration // age of the Monitor when that number last changed; guarded by mu
}

// NewMonitor returns a Monitor for this process.
func NewMonitor() *Monitor { return newMonitor(readUsage, runtime.GC) }

func newMonitor(read func() Usage, collect func()) *Monitor {
	m := &Monitor{read: read, collect: collect, started: time.Now()}
	m.sample(0)
	return m
}

// Usage returns the current figures.
func (m *Monitor) Usage() Usage { return m.read() }

// Spare returns how many bytes are left below the limit. The result is negative if the limit is exceeded.
func (m *Monitor) Spare() int64 {
	if age := time.Since(m.started); age-time.Duration(m.sampled.Load()) > maxSampleAge && m.mu.TryLock() {
		m.sample(age)
		m.mu.Unlock()
	}
	return m.spare.Load()
}

func (m *Monitor) sample(age time.Duration) {
	u, spare := m.read(), int64(math.MaxInt64)
	if u.Limit > 0 {
		spare = u.Limit - u.Used
	}
	m.spare.Store(spare)
	m.sampled.Store(int64(age))
	if u.collections != m.collections {
		m.collections, m.collected = u.collections, age
	} else if spare <= 0 && age-m.collected > maxFullAge {
		// Only a collection shows that memory has been freed, and a node that refuses requests may not need one for
		// minutes.
		m.collected = age
		go m.collect()
	}
}

// CheckGrowth returns an error if the node has no memory for further stored data.
func (m *Monitor) CheckGrowth() error {
	if m.Spare() > 0 {
		return nil
	}
	m.refused.Add(1)
	m.shortUntil.Store(int64(time.Since(m.started) + shortAfterRefusal))
	return kms.Errorf(kms.CodeThrottled, "The node is short of memory and cannot store new data. Try again later. If "+
		"this continues, an operator must give the node more memory.").RetryIn(maxFullAge)
}

// Short reports whether the node has no spare memory, or has lately refused to store something. The memory of a full
// node hovers about the limit, so a single reading would often miss the shortage.
func (m *Monitor) Short() bool {
	return m.Spare() <= 0 || time.Since(m.started) < time.Duration(m.shortUntil.Load())
}

// Refused returns the number of errors that CheckGrowth has returned.
func (m *Monitor) Refused() uint64 { return m.refused.Load() }

func readUsage() Usage {
	s := []metrics.Sample{{Name: "/gc/gomemlimit:bytes"}, {Name: "/gc/cycles/total:gc-cycles"},
		{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"},
		{Name: "/memory/classes/metadata/other:bytes"}, {Name: "/memory/classes/metadata/mspan/inuse:bytes"},
		{Name: "/memory/classes/other:bytes"}}
	metrics.Read(s)
	u := Usage{collections: s[1].Value.Uint64()}
	if limit := int64(s[0].Value.Uint64()); limit != math.MaxInt64 {
		u.Limit = limit / 100 * usablePercent
	}
	for _, part := range s[2:] {
		u.Used += int64(part.Value.Uint64())
	}
	return u
}
