package envfile

import (
	"regexp"
	"strings"
)

var (
	// Outside single quotes, Compose takes these for an escaped $ or a reference, whether or not the name is defined.
	composeSyntax = regexp.MustCompile(`^\$[${A-Za-z_]`)
	// The hashes of crypt(3), htpasswd, the PHC format, Django, Werkzeug, PostgreSQL and phpass.
	passwordHash = regexp.MustCompile(`(\$(2[abxy]?|[1567]|g?y|apr1|sha1)|\$?\b(argon2|bcrypt|scrypt|pbkdf2|SCRAM-)` +
		`[\w:-]*)(\$[\w./+=,:-]+){2,}|\$[HPS]\$[\w./]{31,}`)
)

// differsInCompose reports whether Docker Compose would read a dollar sign of a value differently. Password hashes do
// not count: Compose damages them, so nobody relies on its result.
func (x *expansion) differsInCompose(e entry, expand bool) bool {
	masked := passwordHash.ReplaceAllStringFunc(e.Value, func(s string) string { return strings.Repeat("x", len(s)) })
	for i := range len(masked) {
		if masked[i] != '$' || e.literal[i] {
			continue
		}

		differs := composeSyntax.MatchString(e.Value[i:])
		if r := x.referenceAt(e, i); expand && r.length > 0 {
			differs = strings.ContainsAny(r.suffix, "{\n") // In a default, Compose pairs braces and rejects a newline.
		}
		if differs || (expand && e.isEscaped(i)) { // Compose keeps the backslash of an unquoted \$.
			return true
		}
	}
	return false
}

// ComposeWarning returns the warning for a formatted list of the fields in File.UnlikeCompose.
func ComposeWarning(list string) string {
	return "Docker Compose would read a dollar sign differently in the fields " + list + ". For example, it turns $$ " +
		"into $ and replaces $NAME. Check the stored values, and put the intended text in single quotes."
}
