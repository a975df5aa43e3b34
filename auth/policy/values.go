package policy

import (
	"encoding/base64"
	"net/netip"
	"strconv"
	"strings"
	"time"
)

// comparison reports whether an operator accepts the result (-1, 0 or 1) of comparing a request value with a policy
// value.
type comparison func(order int) bool

func equal(order int) bool          { return order == 0 }
func less(order int) bool           { return order < 0 }
func lessOrEqual(order int) bool    { return order <= 0 }
func greater(order int) bool        { return order > 0 }
func greaterOrEqual(order int) bool { return order >= 0 }

type textTest []pattern

func (t textTest) match(value string, e *evaluation) matchResult { return matchAny(t, value, e) }

func compileTexts(s syntax) func(*compiler, []node) valueMatcher {
	return func(c *compiler, values []node) valueMatcher {
		s := s
		s.variables = c.allowsVariables
		t := make(textTest, len(values))
		for i := range values {
			t[i] = c.pattern(&values[i], s)
		}
		return t
	}
}

// number is a decimal number. Integers are compared exactly, and other numbers as floats.
type number struct {
	whole     int64
	float     float64
	isInteger bool
}

func parseNumber(text string) (number, bool) {
	if i, err := strconv.ParseInt(text, 10, 64); err == nil {
		return number{whole: i, float: float64(i), isInteger: true}, true
	}
	// ParseFloat also accepts hexadecimal, underscores, infinities and NaN, which are not decimal numbers.
	if text == "" || strings.Trim(text, "0123456789+-.eE") != "" {
		return number{}, false
	}
	f, err := strconv.ParseFloat(text, 64)
	return number{float: f}, err == nil
}

func (n number) compare(m number) int {
	if n.isInteger && m.isInteger {
		switch {
		case n.whole < m.whole:
			return -1
		case n.whole > m.whole:
			return 1
		}
		return 0
	}
	switch {
	case n.float < m.float:
		return -1
	case n.float > m.float:
		return 1
	}
	return 0
}

// orderedTest compares a request value with a condition's values of an ordered type, such as numbers or times.
type orderedTest[T any] struct {
	parse   func(string) (T, bool)
	compare func(a, b T) int
	wanted  comparison
	values  []T
}

func (t *orderedTest[T]) match(value string, _ *evaluation) matchResult {
	given, ok := t.parse(value)
	if !ok {
		return no
	}
	for _, v := range t.values {
		if t.wanted(t.compare(given, v)) {
			return yes
		}
	}
	return no
}

// compileOrdered returns a function that compiles an orderedTest. problem is the error text for a value that does not
// parse.
func compileOrdered[T any](parse func(string) (T, bool), compare func(a, b T) int, wanted comparison,
	problem string) func(*compiler, []node) valueMatcher {
	return func(c *compiler, values []node) valueMatcher {
		t := &orderedTest[T]{parse: parse, compare: compare, wanted: wanted}
		for i := range values {
			v, ok := parse(values[i].text)
			if !ok {
				c.fail(values[i].offset, quote(values[i].text)+problem)
			}
			t.values = append(t.values, v)
		}
		return t
	}
}

func compileNumbers(wanted comparison) func(*compiler, []node) valueMatcher {
	return compileOrdered(parseNumber, number.compare, wanted, " is not a number, which this operator requires.")
}

// parseDate parses epoch seconds or the W3C profile of ISO 8601: a year, a month, a day, or a day with a time and a
// zone, where seconds are optional. A four-digit number is a year.
func parseDate(text string) (time.Time, bool) {
	if len(text) != 4 && text != "" && strings.Trim(text, "0123456789") == "" {
		seconds, err := strconv.ParseInt(text, 10, 64)
		return time.Unix(seconds, 0), err == nil
	}
	layout := time.RFC3339
	switch _, clock, timed := strings.Cut(text, "T"); {
	case timed && strings.Count(clock[:min(len(clock), 8)], ":") < 2:
		layout = "2006-01-02T15:04Z07:00"
	case timed:
	case len(text) == 4 || len(text) == 7 || len(text) == 10:
		layout = time.DateOnly[:len(text)]
	}
	t, err := time.Parse(layout, text)
	return t, err == nil && !strings.Contains(text, ",")
}

func compileDates(wanted comparison) func(*compiler, []node) valueMatcher {
	return compileOrdered(parseDate, time.Time.Compare, wanted,
		" is not a time: write it as 2026-01-31T12:00:00Z or in seconds since 1970.")
}

func parseBool(text string) (value, ok bool) {
	return strings.EqualFold(text, "true"), strings.EqualFold(text, "true") || strings.EqualFold(text, "false")
}

type boolTest []bool

func (t boolTest) match(value string, _ *evaluation) matchResult {
	b, ok := parseBool(value)
	if !ok {
		return no
	}
	for _, v := range t {
		if v == b {
			return yes
		}
	}
	return no
}

func compileBooleans(c *compiler, values []node) valueMatcher {
	t := make(boolTest, len(values))
	for i := range values {
		t[i] = c.boolean(&values[i])
	}
	return t
}

// binaryTest holds a condition's values in canonical standard base64.
type binaryTest []string

func (t binaryTest) match(value string, _ *evaluation) matchResult {
	for _, v := range t {
		if v == value {
			return yes
		}
	}
	return no
}

func compileBinaries(c *compiler, values []node) valueMatcher {
	t := make(binaryTest, len(values))
	for i := range values {
		raw, err := base64.StdEncoding.DecodeString(values[i].text)
		if err != nil {
			c.fail(values[i].offset, quote(values[i].text)+" is not base64, which BinaryEquals requires.")
		}
		t[i] = base64.StdEncoding.EncodeToString(raw)
	}
	return t
}

type addressTest []netip.Prefix

func (t addressTest) match(value string, _ *evaluation) matchResult {
	address, err := netip.ParseAddr(value)
	if err != nil {
		return no
	}
	address = address.Unmap().WithZone("")
	for _, prefix := range t {
		if prefix.Contains(address) {
			return yes
		}
	}
	return no
}

func compileAddresses(c *compiler, values []node) valueMatcher {
	t := make(addressTest, len(values))
	for i := range values {
		prefix, err := netip.ParsePrefix(values[i].text)
		if address, single := netip.ParseAddr(values[i].text); single == nil && address.Zone() == "" {
			address = address.Unmap()
			prefix, err = address.Prefix(address.BitLen())
		}
		if err != nil || prefix.Addr().Is4In6() {
			c.fail(values[i].offset, quote(values[i].text)+" is not an IP address or a CIDR block such as 203.0.113.0/24.")
		}
		t[i] = prefix.Masked()
	}
	return t
}
