package secretcmd

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/envfile"
	"github.com/lockstep-kms/lockstep/internal/jsoncheck"
	"github.com/lockstep-kms/lockstep/kms"
)

// readValue reads a secret's value as JSON.
func (a commands) readValue(file string) (kms.Sensitive, error) {
	if file == "" && a.CanAsk() {
		fmt.Fprintln(a.Err, "Type a JSON object. Or press Ctrl-C, and specify FIELD=VALUE instead.")
	}
	value, err := a.ReadText(file)
	if err != nil {
		return nil, err
	}
	if err := jsoncheck.Object(value); err != nil {
		found, envErr := envfile.Parse(value, envfile.Options{})
		if _, isEnv := errors.AsType[*envfile.ValueError](envErr); isEnv || len(found) > 0 {
			return nil, errors.New("the value is not JSON; for NAME=VALUE lines, use --env-file")
		}
		return nil, fmt.Errorf("the value %w", err)
	}
	return value, envfile.CheckNotResponse(value)
}

// valueOfFields makes a secret's value of arguments in the form FIELD=VALUE. Its errors quote no value, and no argument
// that may be one.
func (a commands) valueOfFields(args []string) (kms.Sensitive, error) {
	fields, fromInput := map[string]string{}, 0
	for i, arg := range args {
		name, value, ok := strings.Cut(arg, "=")
		if !ok || name == "" {
			return nil, cli.UsageErrorf("argument %d after NAME is not FIELD=VALUE; quote a value that has spaces. "+
				"For a JSON file use --in, and for a .env file use --env-file", i+1)
		}
		if !utf8.ValidString(arg) {
			return nil, fmt.Errorf("argument %d after NAME is not UTF-8: set the terminal or the script to UTF-8", i+1)
		}
		if looksLikeValue(name, value) {
			return nil, cli.UsageErrorf("argument %d after NAME looks like a value without FIELD=. If the text "+
				"before its first = is the field's name, write the fields as JSON, and use --in", i+1)
		}
		if _, twice := fields[name]; twice {
			return nil, cli.UsageErrorf("the field %q is given twice", name)
		}
		if fields[name] = value; value == "-" || value == "@-" {
			fromInput++
		}
	}
	if fromInput > 1 && !a.CanAsk() {
		return nil, cli.UsageErrorf("only one field can come from standard input")
	}
	for _, arg := range args {
		name, given, _ := strings.Cut(arg, "=")
		value, err := a.fieldValue(name, given)
		if err != nil {
			return nil, fmt.Errorf("the field %q: %w", name, err)
		}
		if envfile.HasStrayNewline(value) {
			a.Warn(fmt.Sprintf("Warning: the field %q ends with a newline, which was stored as part of the value. "+
				"If that is not intended, write it again without one, for example with printf instead of echo.", name))
		}
		fields[name] = value
	}
	return envfile.Encode(fields), nil
}

// base64Key matches the base64 of a key before its padding. So long a name would usually contain an underscore.
var base64Key = regexp.MustCompile(`^[A-Za-z0-9+/]{27,}$`)

// looksLikeValue reports whether an argument that was split at its first "=" is a URL, a JSON object or padded base64.
func looksLikeValue(name, value string) bool {
	isKey := base64Key.MatchString(name) && strings.ContainsAny(name, "0123456789+/")
	isBase64 := (value == "=" && len(name)%4 == 2) || (value == "" && len(name)%4 == 3 && isKey)
	return isBase64 || strings.Contains(name, "://") || name[0] == '{'
}

// fieldValue returns the text that a VALUE stands for: that of a file, that of standard input, or itself.
func (a commands) fieldValue(name, given string) (string, error) {
	file, isFile := strings.CutPrefix(given, "@")
	switch {
	case strings.HasPrefix(given, `\@`):
		return given[1:], nil
	case !isFile && given != "-":
		return given, nil
	case file == "":
		return "", errors.New(`@ must be followed by a file name; use \@ for a value that begins with @`)
	}
	raw, err := a.readField(name, file)
	defer clear(raw)
	if e, ok := errors.AsType[*fs.PathError](err); ok { // The path may be a password that begins with @.
		return "", fmt.Errorf(`the file after @ cannot be read (%w); use \@ for a value that begins with @`, e.Err)
	} else if err != nil {
		return "", err
	}
	if len(raw) == 0 { // Most likely, the program that was to write the value has failed.
		return "", errors.New("the input is empty; use FIELD= for an empty value")
	}
	if !utf8.Valid(raw) || bytes.IndexByte(raw, 0) >= 0 || bytes.HasPrefix(raw, []byte("\uFEFF")) {
		return "", errors.New("the value is binary, is not UTF-8, or begins with a byte order mark. To keep its " +
			"exact bytes, store it in base64. To store it as text, convert it first: 'iconv -f UTF-16 -t UTF-8' " +
			"for UTF-16, or 'tail -c +4' for UTF-8 with that mark")
	}
	return string(raw), nil
}

// readField reads a file, or standard input for "-". A terminal does not show the value.
func (a commands) readField(name, file string) ([]byte, error) {
	if file != "-" || !a.CanAsk() {
		return a.ReadInput(file)
	}
	return a.AskHidden(a.In.(*os.File), cli.Cell(name))
}

// envFlags are the flags for a .env file.
type envFlags struct {
	files  []string
	expand bool
}

func addEnvFlags(cmd *cobra.Command) *envFlags {
	e := &envFlags{}
	cmd.Flags().StringArrayVar(&e.files, "env-file", nil, "read fields from this .env `file`, or - for standard input")
	cmd.Flags().BoolVar(&e.expand, "expand", false, "with --env-file: resolve $NAME, ${NAME} and ${NAME:-default} "+
		"from earlier lines, never from the environment")
	return e
}

func (e *envFlags) given() bool { return e.expand || len(e.files) > 0 }

// valueOfEnvFile makes a secret's value of a .env file. The command must have no FIELD=VALUE in args.
func (a commands) valueOfEnvFile(e *envFlags, args []string) (kms.Sensitive, error) {
	if len(e.files) == 0 {
		return nil, cli.UsageErrorf("--expand requires --env-file")
	}
	if len(e.files) > 1 || e.files[0] == "" || len(args) > 0 {
		return nil, cli.UsageErrorf("--env-file takes one file or -, and cannot be used with FIELD=VALUE")
	}
	raw, err := a.ReadInput(e.files[0])
	if err != nil {
		return nil, err
	}
	defer clear(raw)
	fields, err := envfile.Parse(raw, envfile.Options{Expand: e.expand})
	if refused, ok := errors.AsType[*envfile.ValueError](err); ok {
		return nil, fmt.Errorf("--env-file is ambiguous in the fields %s: %w", envfile.List(refused.Fields), err)
	} else if err != nil {
		return nil, fmt.Errorf("--env-file: %w", err)
	}
	if len(fields) == 0 { // Most likely, the program that was to write the file has failed.
		return nil, errors.New("--env-file has no NAME=VALUE lines; nothing was written")
	}
	value := envfile.Encode(fields)
	a.warnOfRun(nil, value)
	return value, nil
}

func (a commands) warnOfRun(old, next []byte) {
	if warning := envfile.RunWarning(old, next); warning != "" {
		a.Warn("Warning: " + warning)
	}
}

// render returns the output of 'secret get'. For one field, that is a string's exact bytes, and anything else as JSON.
func (a commands) render(answer *kms.GetSecretAnswer, field *string, asEnv bool) ([]byte, error) {
	var document any = answer
	switch {
	case asEnv:
		file, err := envfile.Format(answer.Value)
		if err != nil {
			return nil, fmt.Errorf("%w; read the secret with --field instead, or change it with 'lockstep "+
				"secret patch'", err)
		}
		return file, nil
	case field != nil:
		all := envfile.FieldsOf(answer.Value)
		defer all.Wipe()
		value, ok := all[*field]
		if !ok {
			return nil, fmt.Errorf("the secret has no field %q; it has %s", *field, envfile.List(all.Names()))
		}
		if s := ""; !a.WantsJSON() && value[0] == '"' && json.Unmarshal(value, &s) == nil {
			return []byte(s), nil
		}
		document = value
	case !a.WantsJSON():
		return cli.DocumentBytes(string(answer.Value)), nil
	}
	var b bytes.Buffer
	err := cli.PrintJSON(&b, document)
	return b.Bytes(), err
}

// show prints exact bytes for a program, and escapes control characters for a terminal.
func (a commands) show(content []byte) error {
	if f, ok := a.Out.(*os.File); ok && term.IsTerminal(int(f.Fd())) {
		content = cli.DocumentBytes(string(content))
	}
	_, err := a.Out.Write(content)
	return err
}
