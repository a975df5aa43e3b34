package memory

import (
	"math"
	"os"
	"runtime"
	"runtime/debug"

	"github.com/KimMachineGun/automemlimit/memlimit"

	"github.com/lockstep-kms/lockstep/fsm"
)

// This file estimates the memory of restores, merges, drills and rejoins. server/DESIGN.md has the reasons.

const (
	// SmallBackup is the size up to which a backup takes no more memory than other requests, and is never refused.
	SmallBackup = 4 << 20

	perRecord   = 250               // the bytes that a record takes in the trees of a state and its catalog
	perCompared = 150               // and the further bytes while a node compares it with its own state
	perEntry    = 100               // the part of perRecord that a sealed state takes
	leastUse    = 16 << 20          // a node without data, after a garbage collection
	logCache    = 16 << 20          // An upload fills the cache with large entries.
	idleUse     = 36<<20 + logCache // a node without data
	limitStep   = 64 << 20          // recommended limits are multiples of this
)

// Budget is a node's memory in bytes. Nodes send it to each other.
type Budget struct {
	Used  int64 `cbor:"1,keyasint"` // without garbage and uploaded backups
	Soft  int64 `cbor:"2,keyasint"` // the runtime's share of the memory limit, or GOMEMLIMIT if that is less
	Hard  int64 `cbor:"3,keyasint"` // the runtime's share of the memory and swap at which the node is killed
	Empty bool  `cbor:"4,keyasint"` // The node has no state to compare a backup with.
	Busy  bool  `cbor:"5,keyasint"` // The node uses more than its state explains.
}

// Measure returns the budget of a node with the given state. It runs a garbage collection.
func Measure(state *fsm.FSM) Budget {
	staged := state.View().StagedBytes()
	runtime.GC()
	used := max(0, readUsage().Used-staged)

	b := Expect(state.View().Size())
	b.Busy = used > b.Used
	b.Used = used
	b.Empty = state.View().Count(fsm.KindSealConfig) == 0
	return b
}

// Expect returns the budget that an idle node has with a state of the given size, regardless of its present load.
func Expect(state fsm.Size) Budget {
	b := readLimits()
	b.Used = idleUse + CostOf(state)
	return b
}

// readLimits reads the cgroup itself, so that a raised limit counts at once.
func readLimits() Budget {
	limit := uint64(math.MaxInt64 / 2)
	if physical, err := physicalMemory(); err == nil {
		limit = physical
	}
	if group, err := memlimit.FromCgroup(); err == nil {
		limit = min(limit, group)
	}

	b := Budget{Soft: int64(limit) / 100 * runtimePercent}
	b.Hard = b.Soft + usableSwap(os.DirFS("/"), int64(limit))
	if os.Getenv("GOMEMLIMIT") != "" {
		b.Soft = min(b.Soft, debug.SetMemoryLimit(-1))
	}
	return b
}

// CostOf returns the most memory that stored records take.
func CostOf(s fsm.Size) int64 { return rounded(s.Bytes+s.Decrypted) + s.Records*perRecord }

// rounded returns the most memory that bodies take. The allocator rounds each up by as much as a quarter.
func rounded(bytes int64) int64 { return bytes + bytes/4 }

// overhead returns the memory that a backup takes besides its bytes.
func (b Budget) overhead(backup fsm.Size) int64 {
	if b.Empty {
		return backup.Records * perRecord
	}
	return backup.Records*(perRecord+perCompared) + backup.Decrypted
}

// LimitToRestore returns the memory limit that the node needs to restore or merge a backup, or 0 if it has enough.
// The node may be short of memory meanwhile.
func (b Budget) LimitToRestore(backup fsm.Size) int64 {
	besides := b.Used + b.overhead(backup) + min(backup.Bytes/2, logCache)
	return limitFor(besides+rounded(backup.Bytes), b.Hard)
}

// LimitToDrill is like LimitToRestore, but leaves the node its usual room for garbage, which also covers the rounding.
func (b Budget) LimitToDrill(backup fsm.Size) int64 {
	return limitFor((b.Used+backup.Bytes+b.overhead(backup))/usablePercent*100, b.Soft)
}

// LimitToUnseal returns the memory limit that the node needs to be unsealed with a state, or 0 if it may have enough.
// It counts the whole limit and no room for garbage, so that only a node that would be killed is refused.
func (b Budget) LimitToUnseal(state fsm.Size) int64 {
	least := leastUse + rounded(state.Bytes) + state.Decrypted + state.Records*perRecord + min(state.Bytes/2, logCache)
	if state.Decrypted <= SmallBackup || least <= b.Hard/runtimePercent*100 {
		return 0
	}
	return limitFor(idleUse+CostOf(state), 0)
}

// Allowance watches the memory that a node has for loading another state beside its own.
type Allowance struct {
	// Catalogs is how many states like this one will be decrypted at once. If it is not 0, the state is also merged.
	Catalogs int64
	// Budget, if nil, is measured once the state is no longer small.
	Budget *Budget

	needed int64
	load   fsm.Load
}

// Fits is for fsm.Loading.
func (a *Allowance) Fits(l fsm.Load) bool {
	needed := l.Own.Bytes + l.Own.Records*perEntry
	if a.Catalogs > 0 {
		needed = rounded(l.Own.Bytes) + l.Own.Records*perEntry + CostOf(l.Lacked) +
			a.Catalogs*(l.Own.Decrypted+l.Own.Records*perCompared)
	}
	a.needed, a.load = max(a.needed, needed), l
	if a.needed <= SmallBackup {
		return true
	}

	if a.Budget == nil {
		runtime.GC()
		a.Budget = new(readLimits())
		a.Budget.Used = readUsage().Used
	}
	return a.Limit() == 0
}

// Limit returns the memory limit that the node needs for the whole state, or 0 if it has enough.
func (a *Allowance) Limit() int64 {
	if a.Budget == nil {
		return 0
	}
	return limitFor(a.Budget.Used+a.needed, a.Budget.Hard)
}

// Load returns the size of the state so far.
func (a *Allowance) Load() fsm.Load { return a.load }

// LimitToAdd returns the memory limit that the node needs to store further records, or 0 if it has enough.
func (b Budget) LimitToAdd(records fsm.Size) int64 { return limitFor(b.Used+CostOf(records), b.Hard) }

func limitFor(needed, available int64) int64 {
	if needed <= available {
		return 0
	}

	limit := (needed + 2*logCache) / runtimePercent * 100 // The next attempt may find more memory in use.
	return (limit/limitStep + 1) * limitStep
}
