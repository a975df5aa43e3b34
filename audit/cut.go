package audit

import (
	"slices"
	"strconv"

	"github.com/lockstep-kms/lockstep/kms/redact"
)

const (
	cutMark  = "...[cut]"    // ends a string that was shortened
	cutField = `,"cut":true` // in additionalEventData, where a caller cannot forge it

	minValue = len(cutMark) + len(`""`) // bytes below which no value of an object is shortened
	minEntry = 256                      // the same for an entry of an array; enough for an ARN
	minName  = 6                        // bytes below which no name is shortened
)

// encoder appends the parts of one record within their limits, and remembers whether it had to leave anything out.
//
// A caller must not be able to hide one part of a request by making another part large. An object that is too large
// therefore loses the ends of its longest values first. It exceeds its usual limit if its names need that. Only escapes
// can make a request's names too large for a record. Names with escapes are then shortened, and as the last resort left
// out. An array loses the ends of its longest entries, and then its last entries.
type encoder struct {
	cut bool
	// typed says that the pairs being written may have a secret access key in place of a name. Elsewhere such text is a
	// true name, such as the subject of a token.
	typed bool
}

// appendText appends s as a JSON string of at most limit encoded bytes between the quotes, including any cutMark.
func (e *encoder) appendText(b []byte, s string, limit int) []byte {
	return e.appendUnredacted(b, redact.Tokens(s), limit)
}

func (e *encoder) appendUnredacted(b []byte, s string, limit int) []byte {
	start := len(b)
	b, whole := appendOpenText(b, s, limit)
	if !whole {
		e.cut = true
		b, _ = appendOpenText(b[:start], s, limit-len(cutMark))
		b = append(b, cutMark...)
	}
	return append(b, '"')
}

// appendValue appends the value of a pair in at most room bytes, which must be at least minValue. Only a number can
// take more.
func (e *encoder) appendValue(b []byte, p *Pair, room int) []byte {
	switch {
	case p.list && p.document:
		return e.appendMembers(b, array, p.Members, min(room, maxDocument))
	case p.list:
		return e.appendMembers(b, array, p.Members, min(room, maxObject))
	case p.Members != nil:
		return e.appendPairs(b, p.Members, room)
	case p.Object != nil:
		return e.appendObject(b, p.Object, room)
	case p.unquoted:
		return append(b, p.Value...)
	case p.evidence:
		return e.appendUnredacted(b, p.Value, min(maxDocument, room-len(`""`)))
	case p.document:
		return e.appendText(b, p.Value, min(maxDocument, room-len(`""`)))
	case e.typed:
		return e.appendText(b, redact.Text(p.Value), min(maxText, room-len(`""`)))
	default:
		return e.appendText(b, p.Value, min(maxText, room-len(`""`)))
	}
}

// container is a kind of JSON value with members.
type container struct {
	open, close byte
	named       bool
	minMember   int // bytes below which no member's value is shortened
}

var (
	object = container{'{', '}', true, minValue}
	array  = container{'[', ']', false, minEntry}
)

// appendPairs appends pairs as an object of at most room bytes.
func (e *encoder) appendPairs(b []byte, pairs []Pair, room int) []byte {
	if pairs == nil {
		return append(b, "null"...)
	}
	return e.appendMembers(b, object, pairs, room)
}

// appendMembers appends an object or an array of at most room bytes.
func (e *encoder) appendMembers(b []byte, c container, members []Pair, room int) []byte {
	start := len(b)
	b = append(b, c.open)
	for i := range members {
		if i > 0 {
			b = append(b, ',')
		}
		if c.named {
			b = append(appendWhole(b, members[i].Key), ':')
		}
		if b = e.appendValue(b, &members[i], room); len(b)-start >= room {
			return e.appendShortened(b[:start], c, members, room, room)
		}
	}
	return append(b, c.close)
}

// appendObject appends m, sorted by key, in at most room bytes.
func (e *encoder) appendObject(b []byte, m map[string]string, room int) []byte {
	var few [8]string // avoids an allocation for small maps
	keys := few[:0]
	for k := range m {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	start, usual := len(b), min(room, maxObject)
	b = append(b, '{')
	for i, k := range keys {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendWhole(append(appendWhole(b, k), ':'), redact.Tokens(m[k]))
		if len(b)-start >= usual {
			members := make([]Pair, len(keys))
			for i, k := range keys {
				members[i] = Document(k, m[k])
			}
			return e.appendShortened(b[:start], object, members, usual, room)
		}
	}
	return append(b, '}')
}

// appendShortened appends an object or an array that does not fit in its usual limit. It takes at most room bytes.
func (e *encoder) appendShortened(b []byte, c container, members []Pair, usual, room int) []byte {
	sizes := measure(c, members, room)
	n, name := len(sizes), maxRecord
	if sizes.total(name, c.minMember) > room {
		members = escapedLast(members)
		sizes = measure(c, members, room)
		name = largest(minName, name, func(name int) bool { return sizes.total(name, c.minMember) <= room })
		n = largest(0, n, func(n int) bool { return sizes[:n].total(name, c.minMember) <= room })
	}
	value := largest(c.minMember, room, func(value int) bool { return sizes[:n].total(name, value) <= usual })
	e.cut = e.cut || n < len(members)
	b = append(b, c.open)
	for i := range members[:n] {
		if i > 0 {
			b = append(b, ',')
		}
		if c.named {
			b = append(e.appendName(b, members[i].Key, name, i), ':')
		}
		if sizes[i].value <= value { // With less room, it could keep other members and grow.
			b = e.appendValue(b, &members[i], room)
		} else {
			b = e.appendValue(b, &members[i], value)
		}
	}
	return append(b, c.close)
}

// hasEscapes reports whether s grows when it is encoded.
func hasEscapes(s string) bool { return len(appendWhole(nil, s)) > len(s)+len(`""`) }

// escapedLast returns the members with those last whose names have escapes.
func escapedLast(members []Pair) []Pair {
	var plain, escaped []Pair
	for _, m := range members {
		if hasEscapes(m.Key) {
			escaped = append(escaped, m)
		} else {
			plain = append(plain, m)
		}
	}
	return append(plain, escaped...)
}

// appendName appends the name of the member at position i. A name with escapes is shortened to limit bytes, and then
// gets cutMark, a backslash and the position. It thus differs from every whole name, which is shorter or has no escape.
func (e *encoder) appendName(b []byte, name string, limit, i int) []byte {
	if !hasEscapes(name) {
		return appendWhole(b, name)
	}
	b, whole := appendOpenText(b, name, limit)
	if !whole {
		e.cut = true
		b = strconv.AppendInt(append(b, cutMark+`\\`...), int64(i), 10)
	}
	return append(b, '"')
}

// memberSizes holds the encoded sizes of a container's members.
type memberSizes []struct {
	name, value       int // name is 0 in an array, and otherwise includes the quotes and the colon
	escaped, unquoted bool
}

// measure returns the sizes of the members. It leaves out those that cannot fit in room bytes whatever their size.
func measure(c container, members []Pair, room int) memberSizes {
	sizes := make(memberSizes, min(len(members), room/len("0,")))
	var text []byte
	for i := range sizes {
		if c.named {
			text = appendWhole(text[:0], members[i].Key)
			sizes[i].name, sizes[i].escaped = len(text)+len(":"), hasEscapes(members[i].Key)
		}
		text = new(encoder).appendValue(text[:0], &members[i], room)
		sizes[i].value, sizes[i].unquoted = len(text), members[i].unquoted
	}
	return sizes
}

// total returns an upper bound of the container's size, if its names and values are shortened to the given limits.
func (sizes memberSizes) total(name, value int) int {
	total := len("{}") + max(len(sizes)-1, 0)*len(",")
	for _, size := range sizes {
		if size.escaped && size.name > name+len(`"":`) {
			size.name = name + len(`"`+cutMark+`\\99999":`)
		}
		if !size.unquoted {
			size.value = min(size.value, value)
		}
		total += size.name + size.value
	}
	return total
}

// largest finds, by bisection, the largest number up to high that fits. It returns low if none above low does.
func largest(low, high int, fits func(int) bool) int {
	for low < high {
		if middle := (low + high + 1) / 2; fits(middle) {
			low = middle
		} else {
			high = middle - 1
		}
	}
	return low
}
