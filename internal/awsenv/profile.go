package awsenv

import (
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"strings"
	"unicode"
)

// profile returns a profile's settings from AWS's config and credentials files. The credentials file takes precedence.
// The SDK's config module could do this too, but it would link in the client for the instance metadata service.
func (env Env) profile(name string) (map[string]string, error) {
	settings := map[string]string{}
	for _, f := range []struct{ variable, file, section string }{
		{"AWS_CONFIG_FILE", "config", "profile " + name},
		{"AWS_SHARED_CREDENTIALS_FILE", "credentials", name},
	} {
		path, home := env(f.variable), cmp.Or(env("HOME"), env("USERPROFILE"))
		if path == "" && home == "" {
			continue
		}
		raw, err := readFile(cmp.Or(path, filepath.Join(home, ".aws", f.file)))
		// Ignore errors for the default paths, because a daemon often has no home directory or may not read it. If an
		// environment variable names the file, ignore only the error that the file is missing.
		if err != nil && path != "" && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		if name == "default" {
			maps.Copy(settings, section(string(raw), name))
		}
		maps.Copy(settings, section(string(raw), f.section))
	}
	return settings, nil
}

// section returns the settings of one section of an INI file. It skips settings that are nested under another setting.
func section(file, name string) map[string]string {
	settings := map[string]string{}
	inside, nested := false, false
	for raw := range strings.Lines(strings.TrimPrefix(file, "\uFEFF")) {
		line := strings.TrimSpace(raw)
		switch {
		case line == "" || line[0] == '#' || line[0] == ';':
		case line[0] == '[':
			title, _, _ := strings.Cut(line[1:], "]")
			inside, nested = strings.Join(strings.Fields(title), " ") == name, false
		case nested && raw[0] != line[0]:
		case inside:
			key, value, _ := strings.Cut(line, "=")
			value = strings.TrimSpace(value)
			settings[strings.ToLower(strings.TrimSpace(key))], nested = value, value == ""
		}
	}
	return settings
}

// splitCommand splits a command line at whitespace outside quotes. It does not expand variables or patterns.
func splitCommand(line string) (args []string, err error) {
	var word strings.Builder
	var quote rune
	begun := false
	for _, r := range line + " " {
		switch {
		case quote != 0 && r == quote:
			quote = 0
		case quote == 0 && (r == '"' || r == '\''):
			quote, begun = r, true
		case quote != 0 || !unicode.IsSpace(r):
			word.WriteRune(r)
			begun = true
		case begun:
			args, begun = append(args, word.String()), false
			word.Reset()
		}
	}
	if quote != 0 || len(args) == 0 {
		return nil, errors.New("the command is empty, or a quote is not closed")
	}
	return args, nil
}
