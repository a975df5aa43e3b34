package check

import (
	"slices"
	"time"
)

// Each operation with an unknown outcome doubles the orders that have to be tried, and a long cut leaves dozens. The
// reductions in this file change no verdict.

// withoutUnseenWrites drops the writes with an unknown outcome whose value nobody read later. They explain nothing, and
// can always come last. That does not hold for an object with changes that depend on its value.
func withoutUnseenWrites(ops []Op) []Op {
	lastRead := map[string]time.Duration{}
	for _, o := range ops {
		switch o.Verb {
		case Create, Change, Add:
			return ops
		case Read:
			lastRead[o.Value] = max(lastRead[o.Value], o.End)
		}
	}
	unseen := func(o Op) bool {
		at, seen := lastRead[o.Value]
		return o.Verb == Write && o.Outcome == Unknown && (!seen || at < o.Begin)
	}
	return slices.DeleteFunc(slices.Clone(ops), unseen)
}

// queued is an operation that may have to wait for its turn. Equal operations with unknown outcomes can stand in for
// each other, so it is enough to try them in the order in which they began.
type queued struct {
	Op
	queue, turn int // turn counts from 1, and is 0 for an operation in no queue
}

// enqueue assigns the turns. The operations must be ordered by start time.
func enqueue(ops []Op) (all []queued) {
	last := map[Op]queued{}
	for _, o := range ops {
		kind := Op{Verb: o.Verb, Value: o.Value, Folder: o.Folder}
		q, exists := last[kind]
		if !exists {
			q.queue = len(last)
		}
		if o.Outcome != Unknown || q.queue >= len(object{}.taken) {
			all = append(all, queued{Op: o})
			continue
		}
		last[kind] = queued{o, q.queue, q.turn + 1}
		all = append(all, last[kind])
	}
	return all
}

func (s object) stepInTurn(o queued) (bool, object) {
	if o.turn > 0 {
		if s.taken[o.queue]++; s.taken[o.queue] != o.turn {
			return false, s
		}
	}
	return s.step(o.Op)
}
