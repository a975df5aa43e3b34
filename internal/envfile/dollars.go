package envfile

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

var (
	// A braced reference is matched up to its end, or up to a reference inside it.
	braced = regexp.MustCompile(`^\$\{([A-Za-z_]\w*)([^}$]*[}$]?)`)
	bare   = regexp.MustCompile(`^\$([A-Za-z_]\w*)`)
	// Outside single quotes, Compose or the shell replaces these, whether or not the name is defined.
	replaced = regexp.MustCompile(`^\$[${(A-Za-z_]`)
	// The hashes of crypt(3), htpasswd, the PHC format, Django, Werkzeug, PostgreSQL and phpass.
	passwordHash = regexp.MustCompile(`(\$(2[abxy]?|[1567]|g?y|apr1|sha1)|\$?\b(argon2|bcrypt|scrypt|pbkdf2|SCRAM-)` +
		`[\w:-]*)(\$[\w./+=,:-]+){2,}|\$[HPS]\$[\w./]{31,}`)
)

var (
	errReference = errors.New("has a reference to a variable: resolve it from earlier lines with --expand, or put " +
		"the value in single quotes to keep it as text")
	errDollar = errors.New("has a $ that Docker Compose or the shell would replace: put the intended text in " +
		"single quotes, with one $ where the file has Compose's $$. --expand resolves only the names of earlier lines")
	errEscapedDollar = errors.New(`has \$ outside quotes, which some programs read as $: put the intended text in ` +
		"single quotes")
	errComplexReference = errors.New("has a reference that is not $NAME, ${NAME} or ${NAME:-text}: simplify it, or " +
		"put the value in single quotes")
	errUndefined = errors.New("refers to a name that no earlier line defines, and the environment is not read: " +
		"define it above, or put the value in single quotes")
	errTooLarge = fmt.Errorf("expands the file to more than %d bytes", maxBytes)
)

// expansion resolves the references of one file.
type expansion struct {
	enabled bool
	earlier map[string]string
	lines   map[string]int // the first line of every field, also of later ones
	room    int            // A few lines can double a value many times.
}

// reference is a $NAME or ${NAME...} at the start of a text.
type reference struct {
	name   string
	suffix string // what follows the name in braces, with the closing one
	length int
}

// referenceAt returns the reference at a $ of a value, if its length is not 0. Passwords often have a $, so a name
// without braces counts only if the file defines it.
func (x *expansion) referenceAt(e entry, i int) reference {
	text := e.Value[i:]
	if at, _ := slices.BinarySearch(e.closes, i+1); at < len(e.closes) {
		text = e.Value[i:e.closes[at]]
	}
	if m := braced.FindStringSubmatch(text); m != nil {
		return reference{m[1], m[2], len(m[0])}
	}
	if m := bare.FindStringSubmatch(text); m != nil && x.lines[m[1]] != 0 {
		return reference{m[1], "}", len(m[0])}
	}
	return reference{}
}

// value returns a value with its references resolved. It refuses every other $ that the common readers take
// differently, except in a password hash: Compose damages those, so nobody relies on its result.
func (x *expansion) value(e entry) (string, error) {
	if e.unclear != nil || !strings.Contains(e.Value, "$") {
		return e.Value, e.unclear
	}
	masked := passwordHash.ReplaceAllStringFunc(e.Value, func(s string) string { return strings.Repeat("x", len(s)) })

	var b strings.Builder
	for i := 0; i < len(e.Value); i++ {
		if masked[i] != '$' || e.literal[i] {
			b.WriteByte(e.Value[i])
			continue
		}

		r := x.referenceAt(e, i)
		isEscaped := !e.quoted && strings.HasSuffix(e.Value[:i], `\`)
		switch {
		case isEscaped:
			return "", errEscapedDollar
		case r.length > 0:
			resolved, err := x.resolve(r)
			if err != nil {
				return "", err
			}
			b.WriteString(resolved)
			i += r.length - 1
		case replaced.MatchString(e.Value[i:]):
			return "", errDollar
		default:
			b.WriteByte('$')
		}
	}
	return b.String(), nil
}

func (x *expansion) resolve(r reference) (string, error) {
	value, defined := x.earlier[r.name]
	suffix, closed := strings.CutSuffix(r.suffix, "}")
	fallback, hasFallback := strings.CutPrefix(suffix, ":-")
	isSimple := suffix == "" || (hasFallback && !strings.ContainsAny(fallback, "\"'{\n"))
	switch {
	case !x.enabled:
		return "", errReference
	case !closed || !isSimple:
		return "", errComplexReference
	case value == "" && hasFallback:
		return fallback, nil
	case !defined:
		return "", errUndefined
	}

	x.room -= len(value)
	if x.room < 0 {
		return "", errTooLarge
	}
	return value, nil
}
