package check

import (
	"fmt"
	"slices"
)

// ObjectCall is a call about a KMIP object. Its Object is the object's name, and its verb one of those below.
type ObjectCall struct {
	Op
	ID string // "" if neither the request nor the response has one
}

// The verbs of an ObjectCall. A Locate or Get that finds nothing is Refused.
const (
	Register Verb = "register" // stores Value, which no other call stores
	Locate   Verb = "locate"   // by name
	Get      Verb = "get"      // by id; observes Value
	Hide     Verb = "hide"     // KMIP's Destroy
	Unhide   Verb = "unhide"   // an operator's 'kmip restore'
)

func (c ObjectCall) String() string { return fmt.Sprintf("%v, id %q", c.Op, c.ID) }

func (c ObjectCall) did(v Verb) bool { return c.Verb == v && c.Outcome == Done }

// shows reports whether an object was there, and had the call's name, at some moment of the call.
func (c ObjectCall) shows() bool { return c.did(Register) || c.did(Unhide) }

// parted reports whether a restore or a failover may have kept the effect of one call from another.
func (h *History) parted(first, then ObjectCall) bool {
	return h.rolledBack(first.End, then.End) || h.separated(first.Op, then.Op)
}

// stands reports whether nothing can have undone, by the end of a call, what another has shown.
func (h *History) stands(shown, at ObjectCall) bool {
	return shown.shows() && !h.parted(shown, at) && !slices.ContainsFunc(h.ObjectCalls, func(c ObjectCall) bool {
		undone := c.latest() < shown.Begin && !h.parted(c, shown)
		return c.Verb == Hide && c.ID == shown.ID && c.Begin <= at.End && !undone
	})
}

func (h *History) findFalseMiss() string {
	for _, miss := range h.ObjectCalls {
		if miss.Outcome != Refused {
			continue
		}
		for _, c := range h.ObjectCalls {
			meant := miss.Verb == Get && miss.ID == c.ID || miss.Verb == Locate && miss.Object == c.Object
			if meant && c.End < miss.Begin && h.stands(c, miss) {
				return fmt.Sprintf("a KMIP object is reported as missing:\n  %v\n  %v", c, miss)
			}
		}
	}
	return ""
}

// findConfusedObjects describes two objects with one name, or an object with two values.
func (h *History) findConfusedObjects() string {
	for i, b := range h.ObjectCalls {
		for _, a := range h.ObjectCalls[:i] {
			if a.did(Register) && b.did(Get) && a.ID == b.ID && a.Value != b.Value {
				return fmt.Sprintf("a KMIP object has another value:\n  %v\n  %v", a, b)
			}
			if a.Object != "" && a.Object == b.Object && a.ID != b.ID && b.shows() && h.stands(a, b) {
				return fmt.Sprintf("two KMIP objects got one name:\n  %v\n  %v", a, b)
			}
		}
	}
	holders := map[string]string{}
	for id, name := range h.FinalObjects {
		if name != "" && holders[name] != "" {
			return fmt.Sprintf("the KMIP objects %s and %s end with the name %s", id, holders[name], name)
		}
		holders[name] = id
	}
	return ""
}

// MissingObjects returns the acknowledged objects that FinalObjects lacks, although no call and no Disaster can have
// destroyed them.
func (h *History) MissingObjects() (missing []ObjectCall) {
	for _, c := range h.ObjectCalls {
		hides := func(other ObjectCall) bool { return other.Verb == Hide && other.ID == c.ID }
		_, kept := h.FinalObjects[c.ID]
		if c.did(Register) && !kept && !h.burnt(c.Op) && !slices.ContainsFunc(h.ObjectCalls, hides) {
			missing = append(missing, c)
		}
	}
	return missing
}

func (h *History) findLostObject() string {
	if missing := h.MissingObjects(); len(missing) > 0 && h.StuckReason == "" {
		return fmt.Sprintf("after all advice was followed, a KMIP object is lost:\n  %v", missing[0])
	}
	return ""
}
