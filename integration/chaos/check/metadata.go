package check

import (
	"cmp"
	"fmt"
	"slices"
)

// Field is a piece of metadata that each side of a failover changes at most once.
type Field struct {
	Name    string
	Values  []string
	Ordered bool // whether later Values allow or destroy more

	Base     string // the value that every node had
	Old, New string // the value that the old site and the survivors acknowledged, or ""
	Before   string // the value that the survivors inherited, or "" if it was not read
	Now      string // the value that was read last
}

// diverged reports whether the old site made a change that the survivors are not known to have inherited.
func (f Field) diverged() bool { return f.Old != "" && f.Old != f.Before }

// Missing reports whether the cluster lacks a change of the old site. A larger step in one direction includes it.
func (f Field) Missing() bool {
	return f.diverged() && f.Old != f.Now && !(f.Ordered && f.looser(f.Base, f.Old) == f.looser(f.Old, f.Now))
}

func (f Field) looser(a, b string) bool {
	return f.Ordered && slices.Index(f.Values, a) > slices.Index(f.Values, b)
}

// Resource is a key, secret, user, alias or setting, as it was found after a rejoin.
type Resource struct {
	Name     string
	Fields   []Field
	Items    []string // the open items that name it
	Accepted bool     // whether the operator has accepted open items
}

func (r Resource) fault() string {
	differs := false
	for _, f := range r.Fields {
		switch {
		case !f.diverged() && f.Now != cmp.Or(f.New, f.Before, f.Base):
			return f.Name + " has changed without a reason"
		case f.New != "" && f.looser(f.Base, f.New) && f.looser(f.Now, f.New):
			return f.Name + " has lost a restriction of the survivors"
		// Cancelling a deletion leaves the key disabled, and needs no consent.
		case !r.Accepted && f.Before != "" && f.looser(f.Now, cmp.Or(f.New, f.Before)) && f.Now != "Disabled":
			return f.Name + " allows or destroys more without consent"
		case f.Missing() && len(r.Items) == 0:
			return "the change of " + f.Name + " is neither present nor an open item"
		}
		// A conflict may be listed whichever side has won.
		differs = differs || f.diverged() && (f.Old != f.Now || f.New != "")
	}
	if !differs && len(r.Items) > 0 {
		return "an open item is false"
	}
	return ""
}

func (h *History) findDroppedChange() string {
	for _, r := range h.Resources {
		if fault := r.fault(); fault != "" {
			return fmt.Sprintf("%s: %+v", fault, r)
		}
	}
	return ""
}
