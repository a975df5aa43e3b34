// Package envfile converts between the fields of a secret, environment variables and .env files.
//
// A file has lines of NAME=VALUE, optionally after "export". A value has one of three forms:
//
//   - Unquoted: the rest of the line, without surrounding blanks and a trailing " # comment".
//   - In single quotes: literal text, which may span lines.
//   - In double quotes: the same, with the escapes \n, \r\n, \\, \", \$ and \`.
//
// The format has no standard. A value is refused if the shell, Docker Compose and the dotenv libraries of Python and
// Node.js disagree about it, and the file does not show which of them it was written for. References such as ${NAME}
// are resolved on request, and refused otherwise.
//
// No library fits. joho/godotenv always expands variables and quotes values in its errors. hashicorp/go-envparse has no
// multi-line values and cuts an unquoted password at "#". Both accept duplicates silently. mvdan.cc/sh parses shell
// syntax, in which an unquoted blank or "&" ends a value.
package envfile

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/lockstep-kms/lockstep/internal/jsoncheck"
	"github.com/lockstep-kms/lockstep/internal/text"
)

const (
	maxBytes  = 4 << 20
	maxFields = 2048
	blanks    = " \t\u00a0"
)

var (
	exportPrefix = regexp.MustCompile(`^export[` + blanks + `]+`)
	commentStart = regexp.MustCompile(`[` + blanks + `]#+`)

	nextAssignment = regexp.MustCompile(`\s\w+=`)
	// Field names are free text, but these come from JSON, YAML, a URL, another shell or another style of comment.
	foreignName = regexp.MustCompile(`["\pC]|: |//|\+$|^[;$']|^((?i:set|setx|export|rem)|ENV|declare|readonly) `)

	// The shell computes these or makes them read-only. Bash evaluates what is assigned to some of them.
	shellOwned = regexp.MustCompile(`^(_|BASHPID|COMP_WORDBREAKS|DIRSTACK|EPOCHREALTIME|EPOCHSECONDS|E?UID|FUNCNAME|` +
		`GROUPS|HISTCMD|LINENO|MAILCHECK|OPTIND|PIPESTATUS|PPID|S?RANDOM|SECONDS|SHLVL)$`)

	// Empty quotes keep Parse from taking part of a value for a Windows line end or a byte order mark.
	quoter = strings.NewReplacer(`'`, `'\''`, `\\`, `'"\\\\"'`, "\r", "\r'\"\"'", "\uFEFF", "'\"\"'\uFEFF")
)

// Format returns the fields of a secret as a file that a POSIX shell and Parse read back exactly. It refuses what
// Variables refuses, and the variables that a shell sets itself.
func Format(jsonObject []byte) ([]byte, error) {
	vars, err := Variables(jsonObject)
	if err != nil {
		return nil, err
	}
	var file []byte
	for _, v := range vars {
		if shellOwned.MatchString(v.Name) {
			clear(file)
			return nil, fmt.Errorf("the field %q has the name of a variable that the shell sets itself", v.Name)
		}
		file = fmt.Appendf(file, "export %s='%s'\n", v.Name, quoter.Replace(v.Value))
	}
	return file, nil
}

// Options say how to read a file.
type Options struct {
	Expand bool                   // resolve references to earlier lines
	Only   func(name string) bool // if set, other fields are left out, and their values are not checked
}

// ValueError refuses the values of well-formed lines, all for the same reason.
type ValueError struct {
	Fields []string // not in the message, because the names are part of the secret
	lines  []string
	reason error
}

func (e *ValueError) Error() string {
	const most = 20
	message := "line " + e.lines[0] + " " + e.reason.Error()
	if others := e.lines[1:min(most, len(e.lines))]; len(others) > 0 {
		message += ". The same goes for line " + strings.Join(others, ", ")
	}
	return message
}

// Parse returns the fields of a .env file. Its errors name a line but quote nothing, since any text may be a secret.
func Parse(file []byte, o Options) (map[string]string, error) {
	entries, err := parseEntries(file)
	if err != nil {
		return nil, err
	}
	if o.Only != nil {
		entries = slices.DeleteFunc(entries, func(e entry) bool { return !o.Only(e.Name) })
	}
	x := expansion{enabled: o.Expand, earlier: map[string]string{}, lines: map[string]int{}, room: maxBytes}
	for _, e := range slices.Backward(entries) {
		x.lines[e.Name] = e.line
	}

	var refused ValueError
	for _, e := range entries {
		value, err := x.value(e)
		refused.reason = cmp.Or(refused.reason, err)
		if err != nil && errors.Is(err, refused.reason) {
			refused.Fields = append(refused.Fields, e.Name)
			refused.lines = append(refused.lines, strconv.Itoa(e.line))
		}
		if first, repeated := x.earlier[e.Name]; repeated && first != value && refused.reason == nil {
			return nil, fmt.Errorf("line %d repeats the name in line %d with another value: remove one of them",
				e.line, x.lines[e.Name])
		}
		x.earlier[e.Name] = value
	}
	if refused.reason != nil {
		return nil, &refused
	}
	return x.earlier, nil
}

var (
	errTwoBackslashes = errors.New(`has \\ in single quotes, which python-dotenv reads as one backslash and the ` +
		`shell as two: use double quotes, and write \\ for each backslash`)
	errEscapedQuote = errors.New(`has \' in single quotes, which may or may not end the value: use double quotes, ` +
		`as in "it's"`)
	errControlEscape = errors.New(`has \t or \r in double quotes, which only some programs read as a control ` +
		`character: write \\ for a backslash, or type the character itself`)
	errShellEscape = errors.New("exports a backslash outside quotes, which the shell drops and other programs keep: " +
		"put the intended text in single quotes")
)

// entry is one assignment.
type entry struct {
	Variable
	line    int
	quoted  bool
	literal map[int]bool // the positions in Value of each $ that is single-quoted, or escaped in double quotes
	closes  []int        // the positions in Value at which a quote closes
	unclear error        // why the common readers would disagree about Value
}

func parseEntries(file []byte) (entries []entry, err error) {
	if len(file) > maxBytes {
		return nil, fmt.Errorf("the text is larger than %d bytes", maxBytes)
	}
	file, err = text.Decode(file)
	defer clear(file)
	if err == nil {
		err = jsoncheck.UTF8(file)
	}
	if err != nil {
		return nil, fmt.Errorf("the text %w", err)
	}
	rest := strings.ReplaceAll(string(file), "\r\n", "\n")
	if !strings.Contains(rest, "\n") && strings.HasSuffix(rest, "\r") {
		rest = strings.ReplaceAll(rest, "\r", "\n")
	}
	for line := 1; rest != ""; {
		e, after, err := cutEntry(rest)
		switch e.line = line; {
		case err != nil:
			return nil, fmt.Errorf("line %d %w", line, err)
		case e.Name == "":
		case len(entries) == maxFields:
			return nil, fmt.Errorf("line %d exceeds the limit of %d fields", line, maxFields)
		default:
			entries = append(entries, e)
		}
		line += strings.Count(rest[:len(rest)-len(after)], "\n")
		rest = after
	}
	return entries, nil
}

func cutLine(s string) (line, rest string) {
	if i := strings.IndexAny(s, "\r\n"); i >= 0 {
		return s[:i], s[i+1:]
	}
	return s, ""
}

func isBlankOrComment(line string) bool {
	line = strings.TrimSpace(line)
	return line == "" || line[0] == '#'
}

// cutEntry reads the first assignment of s. For a blank line or a comment, the name is empty.
func cutEntry(s string) (v entry, rest string, err error) {
	line, rest := cutLine(s)
	if isBlankOrComment(line) {
		return v, rest, nil
	}
	name, value, found := strings.Cut(line, "=")
	v.Name = exportPrefix.ReplaceAllString(strings.TrimSpace(name), "")
	switch start := strings.TrimLeft(value, blanks); {
	case !found || v.Name == "" || foreignName.MatchString(v.Name):
		err = errors.New("is not NAME=VALUE: quote a value that spans lines, and begin a comment with #")
	case isBase64(strings.TrimSpace(line)):
		err = errors.New(`looks like base64 without a name: write NAME=VALUE, or NAME="" for an empty value`)
	case strings.IndexAny(start, "“”„‘’`") == 0:
		err = errors.New("has typographic quotes or backticks: put the value in straight quotes")
	case strings.IndexAny(start, `"'`) == 0:
		v.quoted, v.literal = true, map[int]bool{}
		v.Value, rest, err = cutQuoted(s[len(line)-len(start):], &v)
	default:
		v.Value, err = unquoted(value)
		isExported := v.Name != strings.TrimSpace(name)
		if isExported && nextAssignment.MatchString(v.Value) {
			err = errors.New("exports several variables: put each on its own line, or quote the value")
		}
		if isExported && strings.Contains(v.Value, `\`) {
			v.unclear = errShellEscape
		}
	}
	return v, rest, err
}

// isBase64 reports whether the "=" of a line is probably padding. The secret would otherwise become a field's name.
func isBase64(line string) bool {
	name, value, _ := strings.Cut(line, "=")
	mixedCase := name != strings.ToUpper(name) && name != strings.ToLower(name)
	isPadding := value != "" && strings.Trim(value, "=") == ""
	return isPadding || value == "" && len(line)%4 == 0 && mixedCase && !strings.ContainsAny(name, blanks)
}

func unquoted(value string) (string, error) {
	if at := commentStart.FindStringIndex(value); at != nil {
		if comment := value[at[1]:]; comment != "" && strings.IndexAny(comment, blanks) != 0 {
			return "", errors.New("has a # that may begin a comment: quote the value, or put a space after the #")
		}
		value = value[:at[0]]
	}
	if strings.HasSuffix(value, `\`) {
		return "", errors.New("ends with a backslash, which may continue the line: put the value in single quotes")
	}
	return strings.Trim(value, blanks), nil
}

// cutQuoted reads a quoted value and the rest of its last line. As in a shell, adjacent parts are joined. It notes
// in e where the quotes were, and any backslash that is unclear.
func cutQuoted(s string, e *entry) (value, rest string, err error) {
	var b strings.Builder
	var open byte
	for i := 0; i < len(s); i++ {
		switch c := s[i]; {
		case open == '"' && c == '\\' && i+1 < len(s):
			i++
			n := strings.IndexByte("nrt\\\"$`", s[i])
			if n < 0 {
				return "", "", errors.New(`has an unknown escape: write \\ for a backslash, or use single quotes`)
			}
			if s[i] == '$' {
				e.literal[b.Len()] = true
			}
			if s[i] == 't' || (s[i] == 'r' && !strings.HasPrefix(s[i:], `r\n`)) { // as in "C:\temp"
				e.unclear = errControlEscape
			}
			b.WriteByte("\n\r\t\\\"$`"[n])
		case open != 0 && c == open:
			open, e.closes = 0, append(e.closes, b.Len())
			if i+1 < len(s) && s[i+1] == c { // A shell drops both, while CSV and YAML keep one.
				return "", "", errors.New(`has a doubled quote: use double quotes, and write \" inside them`)
			}
		case open != 0:
			if c == '$' && open == '\'' {
				e.literal[b.Len()] = true
			}
			if strings.HasPrefix(s[i:], `\\`) {
				e.unclear = errTwoBackslashes
			}
			b.WriteByte(c)
		case c == '"' || c == '\'':
			open = c
		case strings.HasPrefix(s[i:], `\'`):
			i++
			b.WriteByte('\'')
		default:
			tail, rest := cutLine(s[i:])
			if strings.HasSuffix(s[:i], `\'`) && strings.Contains(tail, "'") {
				e.unclear = errEscapedQuote
			} else if c == '#' || !isBlankOrComment(tail) {
				return "", "", errors.New("has text after the closing quote: quote the whole value")
			}
			return b.String(), rest, nil
		}
	}
	if open != 0 {
		return "", "", errors.New("opens a quote that is never closed")
	}
	return b.String(), "", nil
}
