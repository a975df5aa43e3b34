package envfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// A Variable is a name and its value. It prints without the value.
type Variable struct{ Name, Value string }

// Format implements fmt.Formatter.
func (v Variable) Format(f fmt.State, _ rune) { fmt.Fprint(f, v.Name+"=[redacted]") }

var (
	variableName = regexp.MustCompile(`^[A-Za-z_]\w*$`)

	// The loaders of Linux, the BSDs and macOS, and glibc's unsecvars.h. The prefix LD_ alone is not enough: it is
	// also LaunchDarkly's.
	loaderName = regexp.MustCompile(`^(DYLD_.*|LD_(32_|64_|AOUT_)?(PRELOAD|LIBRARY_PATH|LIBMAP|AUDIT|BIND|DEBUG|` +
		`DYNAMIC_WEAK|ELF_HINTS_PATH|HWCAP_MASK|ORIGIN_PATH|PROFILE|SHOW_AUXV|TRACE|USE_LOAD_BIAS|VERBOSE|WARN|` +
		`ASSUME_KERNEL|POINTER_GUARD|PREFER_MAP)(_.*)?|GCONV_PATH|GETCONF_DIR|GLIBC_TUNABLES|HOSTALIASES|` +
		`LOCALDOMAIN|LOCPATH|MALLOC_TRACE|NIS_PATH|NLSPATH|RESOLV_HOST_CONF|RES_OPTIONS|TMPDIR|TZDIR)$`)

	// A shell runs these, or finds its start-up files and commands with them.
	shellName = regexp.MustCompile(`^(BASH_.*|BASHOPTS|SHELLOPTS|PS[0-4]|PROMPT_COMMAND|MAILPATH|IFS|PATH|CDPATH|` +
		`FPATH|GLOBIGNORE|HOME|ZDOTDIR)$`)
)

// Variables returns the fields of a secret, sorted by name. A value that is not a string becomes its JSON text.
// The error names every field that cannot be a variable, and never quotes a value.
//
// The options of interpreters, such as NODE_OPTIONS, are common in .env files and are not refused. Whoever can write
// the secret can therefore still influence the program.
func Variables(jsonObject []byte) ([]Variable, error) {
	var fields map[string]json.RawMessage
	if json.Unmarshal(jsonObject, &fields) != nil || fields == nil {
		return nil, errors.New("the value is not a JSON object")
	}
	var vars []Variable
	var refused []string
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		v := Variable{name, fieldText(fields[name])}
		clear(fields[name])
		if why := v.refusal(); why != "" {
			refused = append(refused, fmt.Sprintf("the field %q %s", name, why))
		}
		vars = append(vars, v)
	}
	if refused != nil {
		return nil, errors.New(strings.Join(refused, "; "))
	}
	return vars, nil
}

// RunWarning returns a warning if a secret's next value adds a reason for 'lockstep run' to refuse it, and otherwise
// "". Fields that were already refused do not count, because many secrets are not meant for the environment. If the old
// value is unknown, it is nil.
func RunWarning(old, next []byte) string {
	before, after := FieldsOf(old), FieldsOf(next)
	defer before.Wipe()
	defer after.Wipe()
	for name, raw := range before {
		if (Variable{name, fieldText(raw)}).refusal() != "" {
			clear(after[name])
			delete(after, name)
		}
	}

	rest := after.Object()
	defer clear(rest)
	if _, err := Variables(rest); err != nil {
		return "'lockstep run' will refuse this secret: " + err.Error() + "."
	}
	return ""
}

func fieldText(raw json.RawMessage) (s string) {
	if raw[0] == '"' && json.Unmarshal(raw, &s) == nil {
		return s
	}
	var b bytes.Buffer
	_ = json.Compact(&b, raw) // It is part of a valid object.
	defer clear(b.Bytes())
	return b.String()
}

func (v Variable) refusal() string {
	switch {
	case !variableName.MatchString(v.Name):
		return "is not a variable name (letters, digits and _, with no digit first)"
	case loaderName.MatchString(v.Name):
		return "controls the loader or the C library"
	// An interactive sh expands ENV and runs that file, but ENV=production is common.
	case shellName.MatchString(v.Name), v.Name == "ENV" && strings.ContainsAny(v.Value, "/$`"):
		return "controls what a shell runs"
	case strings.Contains(v.Value, "\x00"):
		return "contains a NUL byte"
	}
	return ""
}
