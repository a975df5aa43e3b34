package text

import (
	"fmt"
	"unicode"
	"unicode/utf8"
)

// Hidden reports whether a reader does not see r, but what r does: control characters move the cursor and name windows of terminals,
// others end lines, turn the direction of writing, or have no width. Joiners are none: Persian and pictures of people need them.
// Only marks that four digits can name are hidden.
func Hidden(r rune) bool {
	switch {
	case r < 0x7f:
		return r < ' '
	case r <= 0x9f, r == '\u2028', r == '\u2029':
		return true
	default:
		return r <= 0xffff && r != '\u200c' && r != '\u200d' && unicode.Is(unicode.Cf, r)
	}
}

// Shown returns b with \u and four digits for what is hidden, which means the same in JSON. Tabs and the ends of lines stay.
func Shown(b []byte) []byte {
	var out []byte // nil as long as all is shown as it stands
	start := 0
	for i := 0; i < len(b); {
		r, size := rune(b[i]), 1
		if r >= utf8.RuneSelf {
			r, size = utf8.DecodeRune(b[i:])
		}
		wrong := r == utf8.RuneError && size == 1
		if kept := r == '\t' || r == '\n' || r == '\r' && i+1 < len(b) && b[i+1] == '\n'; wrong || !kept && Hidden(r) {
			out = append(out, b[start:i]...)
			switch {
			case wrong:
				out = utf8.AppendRune(out, r)
			case r == '\r': // a line that would be written over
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
