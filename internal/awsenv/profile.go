package awsenv

import (
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"strings"
	"unicode"

	"github.com/lockstep-kms/lockstep/internal/text"
)

// ProfileIgnored is part of every ProfileWarning.
const ProfileIgnored = "only credentials are read from the AWS profile"

// ProfileWarning returns a warning if the profile would send AWS's own tools to another endpoint or region of a service
// such as "S3", and otherwise "". usesRegion is false if the region comes from elsewhere, such as an ARN.
func (env Env) ProfileWarning(service string, usesRegion bool) string {
	name := cmp.Or(env("AWS_PROFILE"), "default")
	p, _ := env.profile(name) // Credentials reports a file that cannot be read.

	var ignored []string
	if cmp.Or(p["endpoint_url"], p[strings.ToLower(service)+".endpoint_url"]) != "" && env.Endpoint(service) == "" {
		ignored = append(ignored,
			"requests go to Amazon and not to its endpoint_url (set AWS_ENDPOINT_URL_"+service+")")
	}
	region := cmp.Or(env("AWS_REGION"), env("AWS_DEFAULT_REGION"), p["region"], env.Region())
	if usesRegion && region != env.Region() {
		ignored = append(ignored, "the region is "+env.Region()+" and not "+region+" (set AWS_REGION)")
	}

	if ignored == nil {
		return ""
	}
	return ProfileIgnored + " " + name + ", so " + strings.Join(ignored, ", and ")
}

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
		raw, err := text.ReadText(cmp.Or(path, filepath.Join(home, ".aws", f.file)), maxCredentialBytes)
		// Ignore errors for the default paths, because a daemon often has no home directory or may not read it. If an
		// environment variable names the file, ignore only the error that the file is missing.
		if err != nil && path != "" && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		defer clear(raw)
		if name == "default" {
			maps.Copy(settings, section(string(raw), name))
		}
		maps.Copy(settings, section(string(raw), f.section))
		if services := settings["services"]; services != "" {
			maps.Copy(settings, section(string(raw), "services "+services))
		}
	}
	return settings, nil
}

// section returns the settings of one section of an INI file. A nested setting has the name PARENT.NAME.
func section(file, name string) map[string]string {
	settings := map[string]string{}
	inside, parent := false, ""
	for raw := range strings.Lines(file) {
		line := strings.TrimSpace(raw)
		key, value, _ := strings.Cut(line, "=")
		key = strings.ToLower(strings.TrimSpace(key))
		value = strings.TrimSpace(value)

		switch {
		case line == "" || line[0] == '#' || line[0] == ';':
		case line[0] == '[':
			title, _, _ := strings.Cut(line[1:], "]")
			inside = strings.Join(strings.Fields(title), " ") == name
			parent = ""
		case parent != "" && raw[0] != line[0]:
			settings[parent+key] = value
		case inside:
			settings[key] = value
			parent = ""
			if value == "" {
				parent = key + "."
			}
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
