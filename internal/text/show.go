package text

import (
	"fmt"
	"unicode"
	"unicode/utf8"
)

// IsInvisible reports whether r is invisible but affects the display. Control characters move the cursor or set a
// terminal's title, and format characters end lines, change the writing direction or have no width. Zero-width joiners
// and non-joiners are allowed, because Persian text and emoji need them. Runes above U+FFFF never count as invisible,
// because EscapeInvisible escapes a rune with four hex digits.
func IsInvisible(r rune) bool {
	switch {
	case r < 0x7f:
		return r < ' '
	case r <= 0x9f, r == '\u2028', r == '\u2029':
		return true
	default:
		return r <= 0xffff && r != '\u200c' && r != '\u200d' && unicode.Is(unicode.Cf, r)
	}
}

// EscapeInvisible returns b with each invisible rune (see IsInvisible) replaced by a \uXXXX escape, so that b is safe
// to print. If b is JSON, the escapes do not change its meaning. Tabs and line endings are kept.
func EscapeInvisible(b []byte) []byte {
	var out []byte // nil until something has to be replaced
	start := 0
	for i := 0; i < len(b); {
		r, size := rune(b[i]), 1
		if r >= utf8.RuneSelf {
			r, size = utf8.DecodeRune(b[i:])
		}
		wrong := r == utf8.RuneError && size == 1
		if kept := r == '\t' || r == '\n' || r == '\r' && i+1 < len(b) && b[i+1] == '\n'; wrong || !kept &&
			IsInvisible(r) {
			out = append(out, b[start:i]...)
			switch {
			case wrong:
				out = utf8.AppendRune(out, r)
			case r == '\r': // A lone carriage return would overwrite the line.
				out = append(out, '\n')
			default:
				out = fmt.Appendf(out, `\u%04x`, r)
			}
			start = i + size
		}
		i += size
	}
	if out == nil {
		return b
	}
	return append(out, b[start:]...)
}
