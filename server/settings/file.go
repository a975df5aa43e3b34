package settings

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"reflect"
	"strings"

	"go.yaml.in/yaml/v3"
)

// readFile fills the struct v from the YAML file at path. Every problem is reported, with its line and the setting.
func readFile(v reflect.Value, path string) error {
	raw, err := os.ReadFile(path)
	if err != nil {
		return fmt.Errorf("configuration: %w", err)
	}
	if len(raw) > 1<<20 {
		return fmt.Errorf("configuration %s is larger than 1 MiB", path)
	}
	var doc yaml.Node
	if err := yaml.NewDecoder(bytes.NewReader(raw)).Decode(&doc); errors.Is(err, io.EOF) {
		return nil // The file is empty or has only comments.
	} else if err != nil {
		return fmt.Errorf("configuration %s: %s", path, strings.TrimPrefix(err.Error(), "yaml: "))
	}
	var f settingsFile
	f.fill(doc.Content[0], v, "")
	if len(f.problems) > 0 {
		return fmt.Errorf("configuration %s: %w", path, errors.Join(f.problems...))
	}
	return nil
}

// settingsFile collects the problems found in a settings file.
type settingsFile struct{ problems []error }

func (f *settingsFile) addProblem(at *yaml.Node, format string, args ...any) {
	f.problems = append(f.problems, fmt.Errorf("line %d: "+format, append([]any{at.Line}, args...)...))
}

// fill sets the fields of the struct v from a YAML mapping. group is the prefix of the settings' names, such as
// "api_tls.".
func (f *settingsFile) fill(n *yaml.Node, v reflect.Value, group string) {
	n = resolveAlias(n)
	if n.Tag == "!!null" {
		return
	}
	if n.Kind != yaml.MappingNode {
		f.addProblem(n, "%s: write each setting on its own line, as NAME: VALUE",
			strings.TrimSuffix(cmp.Or(group, "configuration."), "."))
		return
	}
	for i := 0; i < len(n.Content); i += 2 { // Apply merged mappings first, so that explicit keys override them.
		if n.Content[i].Tag == "!!merge" {
			f.merge(n.Content[i+1], v, group)
		}
	}
	lines := map[string]int{}
	for i := 0; i < len(n.Content); i += 2 {
		key, value := n.Content[i], n.Content[i+1]
		if key.Tag == "!!merge" {
			continue
		}
		if line := lines[key.Value]; line > 0 {
			f.addProblem(key, "%s%s is already set in line %d", group, key.Value, line)
			continue
		}
		lines[key.Value] = key.Line
		field, ok := fieldOf(v, key.Value)
		switch name := group + key.Value; {
		case !ok:
			f.addProblem(key, "unknown setting %s", name)
		case field.Kind() == reflect.Struct:
			f.fill(value, field, name+".")
		default:
			if err := setNode(field, resolveAlias(value)); err != nil {
				f.addProblem(value, "%s: %w", name, err)
			}
		}
	}
}

// merge applies the value of a YAML merge key ("<<"). The value is a mapping or a list of mappings, in which earlier
// mappings win.
func (f *settingsFile) merge(n *yaml.Node, v reflect.Value, group string) {
	if n = resolveAlias(n); n.Kind != yaml.SequenceNode {
		f.fill(n, v, group)
		return
	}
	for i := len(n.Content) - 1; i >= 0; i-- {
		f.fill(n.Content[i], v, group)
	}
}

// resolveAlias returns the node that a YAML alias refers to, or n itself.
func resolveAlias(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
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
func setNode(v reflect.Value, n *yaml.Node) error {
	if v.Kind() != reflect.Slice {
		if n.Kind != yaml.ScalarNode {
			return errors.New("must be one value, not a list or a group")
		}
		if n.Decode(v.Addr().Interface()) == nil {
			return nil
		}
		return setText(v, n.Value)
	}
	if n.Tag == "!!null" {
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

// itemsOf returns the elements of a list. It returns the entries of a mapping as NAME=VALUE.
func itemsOf(n *yaml.Node) (items []string, err error) {
	switch n = resolveAlias(n); n.Kind {
	case yaml.ScalarNode:
		return []string{n.Value}, nil
	case yaml.SequenceNode:
		for _, item := range n.Content {
			more, err := itemsOf(item)
			if err != nil {
				return nil, err
			}
			items = append(items, more...)
		}
		return items, nil
	}
	pairs := map[string]string{}
	for i := 0; i < len(n.Content); i += 2 {
		name, value := n.Content[i].Value, resolveAlias(n.Content[i+1])
		switch {
		case value.Kind != yaml.ScalarNode:
			return nil, fmt.Errorf("%s must be one value, not a list or a group", name)
		case value.Tag == "!!null": // YAML parses an unquoted "stdout:" as a key without a value.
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
