package text

import (
	"regexp"
	"strings"
	"unicode"
)

// A word may not begin with "=", which zsh expands.
var plainWord = regexp.MustCompile(`^[\w@%+:,./-][\w@%+=:,./-]*$`)

// ShellWord returns s as one word of a POSIX shell, with quotes only if it needs them.
func ShellWord(s string) string {
	if plainWord.MatchString(s) {
		return s
	}
	return ShellQuoted(s)
}

// ShellQuoted is like ShellWord, but always quotes. It replaces control characters, because pasted into a terminal they
// would act as key presses.
func ShellQuoted(s string) string {
	s = strings.Map(func(r rune) rune {
		if unicode.IsControl(r) && r != '\n' && r != '\t' {
			return unicode.ReplacementChar
		}
		return r
	}, s)
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}
