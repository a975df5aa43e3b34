package policy

import (
	"strings"
	"unicode/utf8"
)

// matchResult is the result of comparing a request value with a policy value.
type matchResult uint8

const (
	no matchResult = iota
	yes
	unresolved // a policy variable in the value has no single value in this request
)

type elementKind uint8

const (
	literal  elementKind = iota // literal text
	variable                    // the value of a condition key, compared as literal text
	star                        // any sequence of characters
	question                    // any single character
	// starSegment and questionSegment are like star and question, but do not match a colon. They are used before the
	// last part of an ARN.
	starSegment
	questionSegment
)

// element is one piece of a pattern: literal text, a policy variable or a wildcard.
type element struct {
	kind        elementKind
	text        string // a literal's text, or a variable's default value
	name, sub   string // a variable's condition key, as split by splitKey
	hasDefault  bool   // whether the variable has a default value in text
	slot        int    // the variable's index among the pattern's variables
	end         int    // for a star, the index of the next star or of the pattern's end
	hasQuestion bool   // for a star, whether there is a ? wildcard between it and the next star or the end
}

// maxVariables limits the number of policy variables in one value, so that their values fit on the stack.
const maxVariables = 16

// pattern is a compiled policy value, made of literal text, wildcards and policy variables. Two literals are never
// adjacent.
type pattern struct {
	elements     []element
	numVariables int
	firstStar    int // index of the first star, or len(elements) if there is none
	// fold makes the comparison case-insensitive. It is set for action names, which are stored in lower case, and for
	// the IgnoreCase operators, which have no wildcards.
	fold bool
}

// wildcards returns the number of wildcards in p.
func (p *pattern) wildcards() int {
	n := 0
	for i := range p.elements {
		if k := p.elements[i].kind; k != literal && k != variable {
			n++
		}
	}
	return n
}

// match compares text with p. Only wildcards written in the policy act as wildcards. The value of a variable is always
// literal, whatever it contains.
func (p *pattern) match(text string, e *evaluation) matchResult {
	if p.numVariables == 0 {
		if len(p.elements) == 1 {
			switch one := &p.elements[0]; one.kind {
			case star:
				return yes
			case literal:
				return matchResultOf(one.text == text || p.fold && strings.EqualFold(one.text, text))
			}
		}
		return matchResultOf(p.glob(text, nil, e))
	}
	var values [maxVariables]string
	for i := range p.elements {
		v := &p.elements[i]
		if v.kind != variable {
			continue
		}
		value, ok := v.resolve(e)
		if !ok {
			return unresolved
		}
		values[v.slot] = value
	}
	if e.exhausted() {
		return unresolved
	}
	return matchResultOf(p.glob(text, &values, e))
}

func matchResultOf(ok bool) matchResult {
	if ok {
		return yes
	}
	return no
}

// resolve returns the value of a variable. It fails for a condition key with several values, because there is no single
// value to substitute.
func (v *element) resolve(e *evaluation) (string, bool) {
	if found, ok := e.lookUp(v.name, v.sub); ok {
		return found.At(0), found.Len() == 1
	}
	return v.text, v.hasDefault
}

// glob reports whether text matches p. The stars divide p into parts. The first part must match at the start of text,
// and the last part at the end. Each part in between is matched at its first occurrence. No backtracking is needed,
// because the next star can match any text that an early match leaves over. This also holds for a starSegment, which
// cannot match a colon. Such stars come before all other stars, and the part between two of them always matches the
// same number of colons.
func (p *pattern) glob(text string, values *[maxVariables]string, e *evaluation) bool {
	n := p.matchPrefix(p.elements[:p.firstStar], text, values, e)
	if n < 0 || p.firstStar == len(p.elements) {
		return n == len(text)
	}
	text = text[n:]
	for at := p.firstStar; ; {
		s := &p.elements[at]
		part, last := p.elements[at+1:s.end], s.end == len(p.elements)
		from, size := len(text), 0
		switch {
		case last && len(part) > 0:
			size = p.matchSuffix(part, text, values, e)
			from -= size
		case !last:
			from, size = p.search(part, s.hasQuestion, text, values, e)
		}
		if size < 0 || s.kind == starSegment && strings.IndexByte(text[:from], ':') >= 0 {
			return false
		}
		if last {
			return true
		}
		text, at = text[from+size:], s.end
	}
}

// literalText returns the text of an element that is a literal or a variable.
func (v *element) literalText(values *[maxVariables]string) string {
	if v.kind == variable {
		return values[v.slot]
	}
	return v.text
}

// matchPrefix matches a star-free part against the start of text. It returns the number of bytes matched, or -1.
func (p *pattern) matchPrefix(part []element, text string, values *[maxVariables]string, e *evaluation) int {
	pos := 0
	for i := range part {
		v, rest := &part[i], text[pos:]
		if v.kind == question || v.kind == questionSegment {
			if rest == "" || v.kind == questionSegment && rest[0] == ':' {
				return -1
			}
			_, size := utf8.DecodeRuneInString(rest)
			pos += size
			continue
		}
		want := v.literalText(values)
		e.spend(len(want) / equalBytesPerUnit)
		switch {
		case p.fold:
			e.spend(len(want) / searchBytesPerUnit)
			n := foldPrefix(rest, want)
			if n < 0 {
				return -1
			}
			pos += n
		case strings.HasPrefix(rest, want):
			pos += len(want)
		default:
			return -1
		}
	}
	return pos
}

// matchSuffix matches a star-free part against the end of text. It returns the number of bytes matched, or -1.
func (p *pattern) matchSuffix(part []element, text string, values *[maxVariables]string, e *evaluation) int {
	end := len(text)
	for i := len(part) - 1; i >= 0; i-- {
		v, rest := &part[i], text[:end]
		if v.kind == question || v.kind == questionSegment {
			if rest == "" || v.kind == questionSegment && rest[end-1] == ':' {
				return -1
			}
			_, size := utf8.DecodeLastRuneInString(rest)
			end -= size
			continue
		}
		want := v.literalText(values)
		e.spend(len(want) / equalBytesPerUnit)
		switch {
		case p.fold:
			e.spend(len(want) / searchBytesPerUnit)
			n := foldSuffix(rest, want)
			if n < 0 {
				return -1
			}
			end -= n
		case strings.HasSuffix(rest, want):
			end -= len(want)
		default:
			return -1
		}
	}
	return len(text) - end
}

// joinLiterals returns the text of a part that has no wildcards, with its variables substituted.
func joinLiterals(part []element, size int, values *[maxVariables]string) string {
	if len(part) == 1 {
		return part[0].literalText(values)
	}
	var b strings.Builder
	b.Grow(size)
	for i := range part {
		b.WriteString(part[i].literalText(values))
	}
	return b.String()
}

// search finds the first place where a star-free part matches in text. It returns the match's offset and size, or a
// size of -1. Plain text is found in a single pass. If the part has ? wildcards or the pattern ignores case, every
// position is tried.
func (p *pattern) search(part []element, hasQuestion bool, text string, values *[maxVariables]string, e *evaluation) (
	from, size int) {
	if e.exhausted() {
		return 0, -1
	}
	if !hasQuestion && !p.fold {
		for i := range part {
			size += len(part[i].literalText(values))
		}
		if size > len(text) {
			return 0, -1
		}
		if from = strings.Index(text, joinLiterals(part, size, values)); from < 0 {
			e.spend(1 + len(text)/searchBytesPerUnit)
			return 0, -1
		}
		e.spend(1 + (from+size)/searchBytesPerUnit)
		return from, size
	}
	for !e.exhausted() {
		e.spend(len(part))
		if size := p.matchPrefix(part, text[from:], values, e); size >= 0 {
			return from, size
		}
		if from == len(text) {
			break
		}
		_, size := utf8.DecodeRuneInString(text[from:])
		from += size
	}
	return 0, -1
}

// foldPrefix returns the length of the wanted prefix in text, ignoring case, or -1 if text lacks it. The length may
// differ from len(want), because the upper and lower case of some characters have different lengths in UTF-8.
func foldPrefix(text, want string) int {
	if len(text) >= len(want) && strings.EqualFold(text[:len(want)], want) {
		return len(want)
	}
	pos := 0
	for want != "" {
		if pos == len(text) {
			return -1
		}
		_, m := utf8.DecodeRuneInString(want)
		_, n := utf8.DecodeRuneInString(text[pos:])
		if !strings.EqualFold(want[:m], text[pos:pos+n]) {
			return -1
		}
		want = want[m:]
		pos += n
	}
	return pos
}

// foldSuffix is like foldPrefix, but matches at the end of text.
func foldSuffix(text, want string) int {
	if n := len(text) - len(want); n >= 0 && strings.EqualFold(text[n:], want) {
		return len(want)
	}
	end := len(text)
	for want != "" {
		if end == 0 {
			return -1
		}
		_, m := utf8.DecodeLastRuneInString(want)
		_, n := utf8.DecodeLastRuneInString(text[:end])
		if !strings.EqualFold(want[len(want)-m:], text[end-n:end]) {
			return -1
		}
		want = want[:len(want)-m]
		end -= n
	}
	return len(text) - end
}

// matchAny compares text with each pattern. The result is yes if any pattern matches. If none does, the result is no,
// unless some pattern is unresolved: then the result is unresolved too.
func matchAny(patterns []pattern, text string, e *evaluation) matchResult {
	result := no
	for i := range patterns {
		switch patterns[i].match(text, e) {
		case yes:
			return yes
		case unresolved:
			result = unresolved
		}
	}
	return result
}

// syntax selects the special characters that a policy value may use.
type syntax struct {
	wildcards bool // * and ?
	variables bool // ${...}; only in documents of version 2012-10-17
	arn       bool // wildcards in the first five parts of an ARN do not match a colon
	fold      bool

	variablesInLastPartOnly bool // variables are allowed only after the fifth colon, as in a resource
}

// compilePattern compiles a policy value. If one of its policy variables is invalid, complaint describes the problem.
func compilePattern(value string, s syntax) (p pattern, complaint string) {
	p.fold = s.fold
	colons := 0
	var text strings.Builder
	flush := func() {
		if text.Len() > 0 {
			p.elements = append(p.elements, element{kind: literal, text: text.String()})
			text.Reset()
		}
	}
	for i := 0; i < len(value); {
		c := value[i]
		switch {
		case s.variables && strings.HasPrefix(value[i:], "${"):
			e, size, complaint := parseVariable(value[i:])
			if complaint != "" {
				return p, complaint
			}
			if s.variablesInLastPartOnly && colons < 5 {
				return p, "A policy variable in a resource must come after the fifth colon of the ARN."
			}
			i += size
			if e.kind == literal {
				text.WriteString(e.text)
				continue
			}
			if p.numVariables == maxVariables {
				return p, "A value can have at most 16 policy variables."
			}
			flush()
			e.slot = p.numVariables
			p.numVariables++
			p.elements = append(p.elements, e)
			continue
		case s.wildcards && (c == '*' || c == '?'):
			flush()
			segment := s.arn && colons < 5 && (c == '?' || i < len(value)-1)
			p.elements = append(p.elements, element{kind: wildcard(c, segment)})
		default:
			if c == ':' {
				colons++
			}
			text.WriteByte(c)
		}
		i++
	}
	flush()
	p.indexStars()
	return p, ""
}

// indexStars sets p.firstStar, and the fields end and hasQuestion of each star.
func (p *pattern) indexStars() {
	p.firstStar = len(p.elements)
	end, moving := p.firstStar, false
	for i := len(p.elements) - 1; i >= 0; i-- {
		switch e := &p.elements[i]; e.kind {
		case question, questionSegment:
			moving = true
		case star, starSegment:
			e.end, e.hasQuestion = end, moving
			p.firstStar, end, moving = i, i, false
		}
	}
}

func wildcard(c byte, segment bool) elementKind {
	switch {
	case c == '*' && segment:
		return starSegment
	case c == '*':
		return star
	case segment:
		return questionSegment
	}
	return question
}

// parseVariable parses ${key}, ${key, 'default'}, ${*}, ${?} or ${$} at the start of text. It returns the element and
// its length in bytes, or an error message.
func parseVariable(text string) (element, int, string) {
	end := strings.IndexByte(text, '}')
	if end < 0 {
		return element{}, 0, "A policy variable that begins with \"${\" needs a closing \"}\"."
	}
	inner := text[2:end]
	switch inner {
	case "*", "?", "$":
		return element{kind: literal, text: inner}, end + 1, ""
	}
	name, fallback, has := strings.Cut(inner, ",")
	e := element{kind: variable, hasDefault: has}
	if has {
		quoted := strings.TrimSpace(fallback)
		// The default may contain a brace, so it ends at the closing quote rather than at the first brace.
		open := strings.IndexByte(text, '\'')
		if !strings.HasPrefix(quoted, "'") || open < 0 {
			return e, 0,
				"The default of a policy variable must be written in single quotes, as in ${aws:username, 'nobody'}."
		}
		rest := text[open+1:]
		stop := strings.IndexByte(rest, '\'')
		if stop < 0 || !strings.HasPrefix(rest[stop+1:], "}") {
			return e, 0, "The default of a policy variable must end with a single quote before the closing \"}\"."
		}
		e.text = rest[:stop]
		end = open + 1 + stop + 1
	}
	name = strings.TrimSpace(name)
	if name == "" || strings.ContainsAny(name, "${*?'\" \t\n\r") {
		return e, 0, "A policy variable must name a condition key, as in ${aws:username}."
	}
	e.name, e.sub = splitKey(name)
	return e, end + 1, ""
}

// keyFamilyPrefixes lists the prefixes of condition keys that end in a name chosen by the policy's author, such as a
// tag name.
var keyFamilyPrefixes = [...]string{"aws:principaltag/", "aws:resourcetag/", "aws:requesttag/",
	"kms:encryptioncontext:"}

// splitKey splits a condition key into the two arguments of Context.Lookup. If the key starts with one of
// keyFamilyPrefixes, sub is the part after that prefix. Otherwise sub is empty.
func splitKey(key string) (name, sub string) {
	for _, family := range keyFamilyPrefixes {
		if n := len(family); len(key) > n && strings.EqualFold(key[:n], family) {
			return family[:n-1], key[n:]
		}
	}
	return strings.ToLower(key), ""
}
