package settings

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/internal/yamlfile"
)

// readFile fills the struct v from the YAML file at path. Every problem is reported, with its line and the setting.
func readFile(v reflect.Value, path string) error {
	raw, err := text.ReadFile(path, 1<<20)
	if err != nil {
		return fmt.Errorf("configuration: %w", err)
	}

	doc, err := yamlfile.Parse(raw)
	if err != nil {
		return fmt.Errorf("configuration %s: %w", path, err)
	}

	var f settingsFile
	f.fill(doc, v, "")
	if len(f.problems) > 0 {
		return fmt.Errorf("configuration %s: %w", path, errors.Join(f.problems...))
	}
	return nil
}

// settingsFile collects the problems found in a settings file.
type settingsFile struct{ problems []error }

func (f *settingsFile) addProblem(line int, format string, args ...any) {
	f.problems = append(f.problems, fmt.Errorf("line %d: "+format, append([]any{line}, args...)...))
}

// fill sets the fields of the struct v from a YAML mapping. group is the prefix of the settings' names, such as
// "api_tls.".
func (f *settingsFile) fill(n yamlfile.Value, v reflect.Value, group string) {
	if n.Kind != yaml.MappingNode && n.Kind != yamlfile.Null {
		f.addProblem(n.Line, "%s: write each setting on its own line, as NAME: VALUE",
			strings.TrimSuffix(cmp.Or(group, "configuration."), "."))
		return
	}

	for _, e := range n.Entries {
		field, ok := fieldOf(v, e.Key)
		switch name := group + e.Key; {
		case !ok:
			f.addProblem(e.Line, "unknown setting %s", name)
		case field.Kind() == reflect.Struct:
			f.fill(e.Value, field, name+".")
		default:
			if err := setNode(field, e.Value); err != nil {
				f.addProblem(e.Line, "%s: %w", name, err)
			}
		}
	}
}

// fieldOf returns the field of the struct v that has the given YAML name.
func fieldOf(v reflect.Value, name string) (reflect.Value, bool) {
	for i := range v.NumField() {
		if v.Type().Field(i).Tag.Get("yaml") == name {
			return v.Field(i), true
		}
	}
	return reflect.Value{}, false
}

// setNode sets one setting from a YAML node. A list may also be written as a comma-separated string, and a list of
// NAME=VALUE items as a mapping.
func setNode(v reflect.Value, n yamlfile.Value) error {
	if v.Kind() != reflect.Slice {
		if isCollection(n) {
			return errors.New("must be one value, not a list or a group")
		}
		if n.Decode(v.Addr().Interface()) == nil {
			return nil
		}
		return setText(v, n.Value)
	}
	if n.Kind == yamlfile.Null {
		return setList(v, nil)
	}
	if n.Kind == yaml.ScalarNode {
		return setText(v, n.Value)
	}
	items, err := itemsOf(n)
	if err != nil {
		return err
	}
	return setList(v, items)
}

func isCollection(n yamlfile.Value) bool {
	return n.Kind == yaml.SequenceNode || n.Kind == yaml.MappingNode
}

// itemsOf returns the elements of a list. It returns the entries of a mapping as NAME=VALUE.
func itemsOf(n yamlfile.Value) (items []string, err error) {
	switch n.Kind {
	case yaml.ScalarNode, yamlfile.Null:
		return []string{n.Value}, nil
	case yaml.SequenceNode:
		for _, item := range n.Items {
			more, err := itemsOf(item)
			if err != nil {
				return nil, err
			}
			items = append(items, more...)
		}
		return items, nil
	}
	pairs := map[string]string{}
	for _, e := range n.Entries {
		name, value := e.Key, e.Value
		switch {
		case isCollection(value):
			return nil, fmt.Errorf("%s must be one value, not a list or a group", name)
		case value.Kind == yamlfile.Null: // YAML parses an unquoted "stdout:" as a key without a value.
			items = append(items, name+":")
		default:
			items = append(items, name+"="+value.Value)
		}
		pairs[name] = value.Value
	}
	if name, ok := pairs["name"]; ok { // {name: node-0, addr: host:port}
		if addr, ok := pairs["addr"]; !ok || len(pairs) != 2 {
			return nil, fmt.Errorf("%s must have name and addr, and no other fields", cmp.Or(name, addr, "each"))
		}
		return []string{name + "=" + pairs["addr"]}, nil
	}
	return items, nil
}
