package policy

import (
	"slices"
	"strings"
	"unicode/utf8"
)

// matchBelow is matchAny for a request about every resource below a prefix. A Deny applies if it covers any of them,
// and an Allow only if it covers all. NotResource turns both around.
func (s *statement) matchBelow(prefix string, e *evaluation) matchResult {
	match := (*pattern).matchesAllBelow
	if s.deny != s.notResource {
		match = (*pattern).matchesSomeBelow
	}
	result := no
	for i := range s.resources {
		switch match(&s.resources[i], prefix, e) {
		case yes:
			return yes
		case unresolved:
			result = unresolved
		}
	}
	return result
}

// matchesAllBelow reports whether p matches every longer text that begins with prefix. In doubt it says no.
func (p *pattern) matchesAllBelow(prefix string, e *evaluation) matchResult {
	const anyCharacter = "\xff" // A document is UTF-8, so only a wildcard matches this byte.
	result := p.match(prefix+anyCharacter, e)
	if result == yes && p.elements[len(p.elements)-1].kind != star {
		return no
	}
	return result
}

// matchesSomeBelow reports whether p matches any text that begins with prefix, which is so if p can consume the prefix.
func (p *pattern) matchesSomeBelow(prefix string, e *evaluation) matchResult {
	rests := []string{prefix} // what the elements so far can leave of the prefix
	for i := range p.elements {
		v := &p.elements[i]
		text := v.text
		if v.kind == variable {
			var resolved bool
			if text, resolved = v.resolve(e); !resolved {
				return unresolved
			}
		}
		var next []string
		for _, rest := range rests {
			next = v.appendRests(next, text, rest)
		}
		e.spend(1 + len(next))
		slices.Sort(next)
		rests = slices.Compact(next)
	}
	return matchResultOf(slices.Contains(rests, ""))
}

// appendRests appends what v can leave of rest when it matches the start of a text that begins with rest.
func (v *element) appendRests(all []string, text, rest string) []string {
	switch {
	case rest == "", v.kind == star:
		return append(all, "")
	case v.kind == starSegment:
		segment, _, _ := strings.Cut(rest, ":")
		for i := range len(segment) + 1 {
			all = append(all, rest[i:])
		}
	case v.kind == question, v.kind == questionSegment:
		_, size := utf8.DecodeRuneInString(rest)
		return append(all, rest[size:])
	case strings.HasPrefix(text, rest):
		return append(all, "")
	case strings.HasPrefix(rest, text):
		return append(all, rest[len(text):])
	}
	return all
}
