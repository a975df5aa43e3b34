package check

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

// object is the sequential model of one object. Linearizability is a local property, so each object is checked
// separately.
type object struct {
	value  string
	saved  string // a line "NAME=VALUE" for each backup
	added  int    // number of Adds and Edits so far, including those that a restore has undone
	merged bool   // whether a Merge has followed one of them; a count may then be anywhere in [value, added]

	taken [8]int // for each queue, the number of its operations that have taken effect; see queued
}

// step reports whether o's outcome is possible in state s, and returns the next state.
func (s object) step(o Op) (bool, object) {
	if o.Folder.Action != "" {
		return s.stepFolder(o)
	}
	if o.Verb == Create && s.value != "" || o.Verb == Change && s.value == "" {
		return o.Outcome != Done, s
	}
	switch o.Verb {
	case Read:
		if s.merged && count(s.value) < count(o.Value) && count(o.Value) <= s.added {
			s.value = o.Value
		}
		return o.Value == s.value, s
	case Add:
		s.value, s.added = Count(count(s.value)+1), s.added+1
		if o.stray {
			s.added++
		}
	case Backup:
		s.saved = "\n" + o.Value + "=" + s.value + s.saved
	case Restore:
		_, rest, _ := strings.Cut(s.saved, "\n"+o.Value+"=")
		s.value, _, _ = strings.Cut(rest, "\n")
	case Merge:
		s.merged = s.added > 0
	default:
		s.value = o.Value
	}
	return o.Outcome != Refused, s
}

// Count returns the value of an object after n Add operations.
func Count(n int) string {
	if n == 0 {
		return ""
	}
	return strconv.Itoa(n)
}

func count(value string) int {
	n, _ := strconv.Atoi(value)
	return n
}

// latest returns the last moment at which an operation can take effect.
func (o Op) latest() time.Duration {
	if o.Outcome == Unknown {
		return math.MaxInt64
	}
	return o.End
}

func linearizable(ops []Op) bool {
	var history []porcupine.Operation
	for _, o := range enqueue(withoutUnseenWrites(ops)) {
		history = append(history, porcupine.Operation{Input: o, Call: int64(o.Begin), Return: int64(o.latest())})
	}
	return porcupine.CheckOperations(porcupine.Model{
		Init: func() any { return object{} },
		Step: func(s, o, _ any) (bool, any) { return s.(object).stepInTurn(o.(queued)) },
	}, history)
}

// byObject returns, for each object, the operations that may have changed it or that observed it, by start time.
func byObject(history []Op) map[string][]Op {
	all := map[string][]Op{}
	var common []Op
	for _, o := range history {
		switch {
		case o.Outcome == Failed, o.Verb == Use, o.Outcome == Unknown && (o.Verb == Read || o.Verb == Backup):
		case o.Verb == Backup, o.Verb == Restore, o.Verb == Merge:
			common = append(common, o)
		default:
			all[o.Object] = append(all[o.Object], o)
		}
	}
	for name, ops := range all {
		all[name] = append(ops, common...)
		slices.SortStableFunc(all[name], func(a, b Op) int { return cmp.Compare(a.Begin, b.Begin) })
	}
	return all
}

// checkOrder looks for objects whose history is not linearizable, and describes the first finding of each of two kinds.
// The first result describes an object whose final value contradicts its writes, even if all earlier reads are ignored.
// The second describes any other contradiction.
func (h *History) checkOrder() (lost, disordered string) {
	objects := byObject(h.unforked())
	for _, name := range slices.Sorted(maps.Keys(objects)) {
		ops := objects[name]
		if linearizable(ops) {
			continue
		}
		writes := slices.DeleteFunc(slices.Clone(ops), func(o Op) bool { return o.Verb == Read && !o.Final })
		if !linearizable(writes) && linearizable(slices.DeleteFunc(slices.Clone(writes), func(o Op) bool { return o.Final })) {
			lost = cmp.Or(lost, fmt.Sprintf("%s does not end as its changes say:%s", name, contradiction(writes)))
		} else {
			disordered = cmp.Or(disordered, fmt.Sprintf("no order explains %s:%s", name, contradiction(ops)))
		}
	}
	return lost, disordered
}

// contradiction finds the shortest prefix of ops that is not linearizable, and formats its last operations.
func contradiction(ops []Op) string {
	end := 1
	for busy := ops[0].End; end < len(ops) && (ops[end].Begin <= busy || linearizable(ops[:end])); end++ {
		busy = max(busy, ops[end].End)
	}
	var text strings.Builder
	for _, o := range ops[max(0, end-12):end] {
		fmt.Fprintf(&text, "\n  %v", o)
	}
	return text.String()
}
