package vaultdraft

import (
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/auth/policy"
)

// pattern is a set of paths.
type pattern struct {
	segments []segment
	isOpen   bool // More segments may follow. The last one is then a prefix.
}

// segment matches one segment of a path. Vault's + is the empty prefix.
type segment struct {
	text     string
	isPrefix bool
}

// exactly returns the pattern of one path.
func exactly(path string) (p pattern) {
	for text := range strings.SplitSeq(path, "/") {
		p.segments = append(p.segments, segment{text: text})
	}
	return p
}

// parsePattern reads a path of Vault's policies, in which + is any one segment and a final * is anything. A template
// stands for any text within its segment.
func parsePattern(path string) pattern {
	path, isOpen := strings.CutSuffix(markTemplates(path), "*")
	p := exactly(path)
	for i, s := range p.segments {
		if start, _, isTemplate := strings.Cut(s.text, templateMark); isTemplate {
			p.segments[i] = segment{start, true}
		} else if s.text == "+" {
			p.segments[i] = segment{"", true}
		}
	}
	if p.isOpen = isOpen; isOpen {
		p.segments[len(p.segments)-1].isPrefix = true
	}
	return p
}

func (s segment) includes(other segment) bool {
	return s == other || s.isPrefix && strings.HasPrefix(other.text, s.text)
}

// overlaps reports whether a path matches both patterns.
func (p pattern) overlaps(q pattern) bool {
	if len(p.segments) > len(q.segments) {
		p, q = q, p
	}
	for i, s := range p.segments {
		if !s.includes(q.segments[i]) && !q.segments[i].includes(s) {
			return false
		}
	}
	return p.isOpen || len(p.segments) == len(q.segments)
}

// and returns the paths that two overlapping patterns share.
func (p pattern) and(q pattern) pattern {
	if len(p.segments) > len(q.segments) {
		p, q = q, p
	}
	both := pattern{slices.Clone(q.segments), p.isOpen && q.isOpen}
	for i, s := range p.segments {
		if q.segments[i].includes(s) {
			both.segments[i] = s
		}
	}
	return both
}

// includes reports whether p matches every path that q matches.
func (p pattern) includes(q pattern) bool {
	return p.overlaps(q) && (p.isOpen || !q.isOpen) && slices.Equal(p.and(q).segments, q.segments)
}

// fill returns the pattern with a text in the place of each wildcard.
func (p pattern) fill(text string) string {
	parts := make([]string, len(p.segments))
	for i, s := range p.segments {
		if parts[i] = s.text; s.isPrefix {
			parts[i] += text
		}
	}
	return strings.Join(parts, "/")
}

var literals = strings.NewReplacer("*", "${*}", "?", "${?}", "$", "${$}")

// condition returns the condition key and the value of StringLike that match just the paths of p.
func (p pattern) condition() (key, value string) {
	p.segments = slices.Clone(p.segments)
	for i, s := range p.segments {
		p.segments[i].text = literals.Replace(s.text)
	}
	first := slices.IndexFunc(p.segments, func(s segment) bool { return s.isPrefix })
	if first < 0 || p.isOpen && first == len(p.segments)-1 {
		return pathKey, tagVariables.Replace(p.fill("*"))
	}
	if value = policy.NumberSegments(p.fill("*")); p.isOpen {
		value = value[:strings.LastIndexByte(value, '/')]
	}
	return numberedPathKey, tagVariables.Replace(value)
}
