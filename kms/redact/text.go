package redact

import (
	"regexp"
	"strings"
	"sync"
)

// The forms of Lockstep's secrets. Each also matches a secret that was cut short.
const (
	keyShare    = `(?i:lockstep1(?:[0-9a-z]{60,}|[02-9ac-hj-np-z]{32,}|(?:[\s-]*[02-9ac-hj-np-z]){64,90}))`
	sealedToken = `AQAAA[\w+/-]{40,}` // the base64 of version 1 and a keyring term
	storedToken = `ls[tc]\.[A-Z2-7]{20}\.[A-Z2-7]+`
	vaultToken  = `A[KS]IA[A-Z2-7]{16}[.:][0-9A-Za-z]{20,}`

	secretKeyLength = 43
	shortestToken   = 49 // the least length of a whole token or a share without layout
)

var (
	tokens      = compiled(keyShare + "|" + sealedToken + "|" + storedToken + "|" + vaultToken)
	urlPassword = compiled(`(://[^\s/:@"']*:)[^\s/"']+@`)
	// A hash in base64 has the same length, but is padded, or named as in an SSH fingerprint.
	longWords = compiled(`(?:SHA256:)?[0-9A-Za-z+_]{43,}=?`)
)

// compiled puts off compiling, which would slow the start of every program.
func compiled(expression string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(expression) })
}

// Tokens replaces the key shares, tokens and passwords of URLs in a text. They have a form that no name has, so the
// text may be one that must stay exact. It is fast if there are none.
func Tokens(text string) string {
	if len(text) >= shortestToken && (hasLongRun(text, shortestToken) || hasSharePrefix(text)) {
		text = tokens().ReplaceAllString(text, redacted)
	}
	if strings.Contains(text, "@") && strings.Contains(text, "://") {
		text = urlPassword().ReplaceAllString(text, "${1}"+redacted+"@")
	}
	return text
}

// serialDigits at the end of a word mark a name with a date or a counter, such as that of a temporary directory. Only
// three in a million secret access keys end so.
const serialDigits = 7

// Text is like Tokens, but also replaces what may be a secret access key. Some random names look the same.
func Text(text string) string {
	if !hasLongRun(text, secretKeyLength) {
		return Tokens(text)
	}
	return longWords().ReplaceAllStringFunc(Tokens(text), func(word string) string {
		isMixed := word != strings.ToLower(word) && word != strings.ToUpper(word)
		isNumbered := len(strings.TrimRight(word, "0123456789")) <= len(word)-serialDigits
		if len(word) == secretKeyLength && isMixed && !isNumbered && !strings.ContainsAny(word, "+_=") {
			return redacted
		}
		return word
	})
}

// hasLongRun reports whether a text has at least n characters of tokens in a row, and a capital. That leaves out the
// hexadecimal IDs of ordinary requests. It reads each window from its end, and so skips most characters.
func hasLongRun(text string, n int) bool {
	for start := 0; start+n <= len(text); {
		at := start + n - 1
		for at >= start && isInToken(text[at]) {
			at--
		}
		if at < start {
			return strings.ContainsFunc(text, func(r rune) bool { return 'A' <= r && r <= 'Z' })
		}
		start = at + 1
	}
	return false
}

func isInToken(c byte) bool {
	isLetter := 'a' <= c|0x20 && c|0x20 <= 'z'
	return isLetter || ('0' <= c && c <= '9') || c == '-' || c == '_' || c == '.'
}

func hasSharePrefix(text string) bool {
	return strings.Contains(text, "lockstep1") || strings.Contains(text, "LOCKSTEP1")
}
