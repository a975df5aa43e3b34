package policy

import (
	"regexp"
	"slices"
	"strings"
)

// Holder tells apart the users or roles that have had one name.
type Holder struct {
	ID string
	// Predecessor is the ID of the name's previous holder, FirstHolder or UnknownHolder. It is "" for an identity that
	// is older than bindings.
	Predecessor string
}

// These are the predecessors that are not unique IDs.
const (
	FirstHolder   = "none"    // No earlier holder is known.
	UnknownHolder = "unknown" // An earlier holder was deleted before there were bindings.
)

// AnyHolder stands for every holder of a name. Use it only for analysis.
var AnyHolder = Holder{ID: "*"}

// Binding says to which holder of a name an Allow or a grant applies. It is stored with the policy or grant. The zero
// value, that of one stored before there were bindings, admits the holder at that time, or else the first one.
type Binding string

// OldHolder admits only an identity that is older than bindings.
const OldHolder Binding = "old"

// noID is as long as a unique ID, so that the size of a record does not reveal whether another account has a name.
const noID = "NONE00000000000000000"

// BindTo returns the binding that admits only the identity with a unique ID.
func BindTo(id string) Binding { return Binding("=" + id) }

// BindAfter returns the binding that admits only the identity with the given predecessor.
func BindAfter(predecessor string) Binding {
	if !uniqueID.MatchString(predecessor) {
		predecessor = noID
	}
	return Binding(">" + predecessor)
}

// ID returns the argument of BindTo, or "" for another kind of binding.
func (b Binding) ID() string {
	if id, ok := strings.CutPrefix(string(b), "="); ok {
		return id
	}
	return ""
}

// IsOfFirstHolder reports whether b was made before any deletion of the name was recorded.
func (b Binding) IsOfFirstHolder() bool { return b == "" || b == OldHolder || b == ">"+noID }

// Admits reports whether b applies to h.
func (b Binding) Admits(h Holder) bool {
	isFirst := h.Predecessor == "" || h.Predecessor == FirstHolder
	switch {
	case h == AnyHolder:
		return true
	case b == "":
		return isFirst
	case b == OldHolder:
		return h.Predecessor == ""
	case b == ">"+noID:
		return isFirst || h.Predecessor == UnknownHolder
	case b[0] == '>':
		return string(b[1:]) == h.Predecessor
	}
	return b[0] == '=' && string(b[1:]) == h.ID
}

// uniqueID matches the ID of a user or role, and that of a role followed by the name of a session. AWS has IDs of 16 to
// 128 characters (API_User.html).
var uniqueID = regexp.MustCompile(`^(AIDA\w{12,124}|AROA\w{12,124}(:[\w+=,.@-]{1,64})?)$`)

// isIdentity reports whether p is the ARN of a user, a role or a session.
func (p *principal) isIdentity() bool {
	return p.kind == principalUser || p.kind == principalRole || p.kind == principalSession
}

// allowedIdentities yields the users, roles and sessions that Allow statements name, in the order of the text.
func (d *Document) allowedIdentities(yield func(*principal) bool) {
	for i := range d.statements {
		s := &d.statements[i]
		for j := range s.principals {
			if p := &s.principals[j]; !s.deny && p.isIdentity() && !yield(p) {
				return
			}
		}
	}
}

// AllowedIdentities returns the sorted ARNs of the users, roles and sessions that Allow statements name.
func (d *Document) AllowedIdentities() (arns []string) {
	for p := range d.allowedIdentities {
		arns = append(arns, p.text)
	}
	slices.Sort(arns)
	return slices.Compact(arns)
}

// UniqueIDs returns the principals that are written as unique IDs, without the names of sessions. They allow nobody.
func (d *Document) UniqueIDs() (ids []string) {
	for i := range d.statements {
		for _, p := range d.statements[i].principals {
			if p.kind == principalUniqueID {
				id, _, _ := strings.Cut(p.text, ":")
				ids = append(ids, id)
			}
		}
	}
	return ids
}

// ParseBound is like Parse, but each Allow for a user, role or session applies only to the holder that the binding of
// its ARN admits. Deny statements match by name.
func ParseBound(kind Kind, text string, bindingOf func(arn string) Binding) (*Document, error) {
	d, err := Parse(kind, text)
	if err != nil {
		return nil, err
	}
	for p := range d.allowedIdentities {
		p.binding = new(bindingOf(p.text))
	}
	return d, nil
}

// TextWithIDs returns the text, with a unique ID in place of each ARN in an Allow for which idOf returns one.
func (d *Document) TextWithIDs(idOf func(arn string) string) string {
	var text strings.Builder
	copied := 0
	for p := range d.allowedIdentities {
		id := idOf(p.text)
		if id == "" {
			continue
		}
		if p.kind == principalSession {
			id += ":" + p.text[strings.LastIndexByte(p.text, '/')+1:]
		}
		if !uniqueID.MatchString(id) { // No session can have that name.
			id, _, _ = strings.Cut(id, ":")
		}
		text.WriteString(d.text[copied:p.offset] + `"` + id + `"`)
		copied = p.end
	}
	return text.String() + d.text[copied:]
}
