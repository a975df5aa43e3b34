package policy

import (
	"slices"
	"strings"
)

// The functions in this file tell an access review where to look. They may return too much, but never too little.

// Reach returns the names on which an identity policy may allow one of the actions. base is the part of the ARN before
// the name. A name that ends in a star is a prefix. value returns the value of a variable, or "*".
func (d *Document) Reach(actions []string, base string, value func(name, sub string) string) (names []string) {
	if d == nil {
		return []string{"*"}
	}
	a := &Analysis{Know: func(string, string) Knowledge { return Knowledge{} }}
	q := &Query{}
	for i := range d.statements {
		s := &d.statements[i]
		covers := func(action string) bool {
			q.Action = action
			q.eval.begin(a, nil)
			return s.coversAction(q)
		}
		if s.deny || !slices.ContainsFunc(actions, covers) {
			continue
		}
		if s.notResource {
			names = append(names, "*")
			continue
		}
		for j := range s.resources {
			if a.widen(&s.resources[j], &q.eval).matchesSomeBelow(base, &q.eval) != yes {
				continue
			}
			name, ok := strings.CutPrefix(s.resources[j].lastPart(value), base[strings.LastIndexByte(base, ':')+1:])
			if !ok {
				name = "*"
			} else if at := strings.IndexAny(name, "*?"); at >= 0 {
				name = name[:at] + "*"
			}
			if name == "*" && strings.HasSuffix(base, ":secret/") {
				names = append(names, s.vaultFolders()...)
				continue
			}
			names = append(names, name)
		}
	}
	return names
}

// vaultFolders returns the top-level folders of secrets to which a condition on the Vault path confines s, or "*". A
// secret's name has the same first segment as its paths.
func (s *statement) vaultFolders() (names []string) {
	at := slices.IndexFunc(s.conditions, func(c condition) bool {
		return (c.name == "vault:path" || c.name == "vault:numberedpath") && c.requiresMatch()
	})
	if at < 0 {
		return []string{"*"}
	}

	c := &s.conditions[at]
	for _, path := range c.written.values {
		if c.name == "vault:numberedpath" {
			path = strings.TrimPrefix(path, "1:")
		}
		first, _, hasFolder := strings.Cut(path, "/")
		if !hasFolder || strings.ContainsAny(first, "*?$") {
			return []string{"*"}
		}
		names = append(names, first+"/*")
	}
	return slices.Compact(names)
}

// lastPart returns the sixth part of a resource pattern, with its variables replaced.
func (p *pattern) lastPart(value func(name, sub string) string) string {
	var b strings.Builder
	for _, v := range p.elements {
		switch v.kind {
		case literal:
			b.WriteString(v.text)
		case variable:
			b.WriteString(value(v.name, v.sub))
		case star, starSegment:
			b.WriteByte('*')
		default:
			b.WriteByte('?')
		}
	}
	if parts := strings.SplitN(b.String(), ":", 6); len(parts) == 6 {
		return parts[5]
	}
	return "*"
}

// Trustee is a principal that an Allow statement names.
type Trustee struct {
	Name    string // as written
	Foreign bool   // a service or an identity provider
	// Needs is not nil if the statement applies only to callers whose ARN, name or some tag is one of these values.
	Needs []string
}

// Trustees returns the principals to which a resource-based policy may allow an action.
func (d *Document) Trustees(action string) (all []Trustee) {
	q := &Query{Request: Request{Action: action}}
	for i := 0; d != nil && i < len(d.statements); i++ {
		s := &d.statements[i]
		if q.eval.begin(nil, nil); s.deny || !s.coversAction(q) {
			continue
		}
		var needs []string
		if at := slices.IndexFunc(s.conditions, condition.selectsCallers); at >= 0 {
			needs = s.conditions[at].written.values
		}
		for _, p := range s.principals {
			if p.kind != principalUniqueID {
				all = append(all, Trustee{p.text, p.kind == principalService || p.kind == principalFederated, needs})
			}
		}
	}
	return all
}

func (c condition) selectsCallers() bool {
	return slices.Contains([]string{"aws:principalarn", "aws:principaltag", "aws:username"}, c.name) &&
		c.requiresMatch() && !strings.ContainsAny(strings.Join(c.written.values, ""), "*?$")
}

// requiresMatch reports whether c holds only if its key is present and matches one of its values, in the same case.
func (c condition) requiresMatch() bool {
	patterns, _ := c.matcher.(textTest)
	return len(patterns) > 0 && !patterns[0].fold && !c.negated && !c.ifExists && c.quantifier != forAll
}
