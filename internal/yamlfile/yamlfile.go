// Package yamlfile parses the YAML files that people edit: a node's configuration and the profiles.
//
// The result is a finite tree without aliases or merge keys. Walk that tree, and never the Content of a yaml.Node,
// in which an alias can lead back to its own anchor.
package yamlfile

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"go.yaml.in/yaml/v4"
	"go.yaml.in/yaml/v4/plugin/loaderlimits"
)

// maxAliased limits the steps that the library spends inside aliases, a few for each value.
const maxAliased = 10_000

// Null is the Kind of a value that is empty or null.
const Null yaml.Kind = 0

// Value is a scalar, a list, a mapping or null.
type Value struct {
	yaml.Node `yaml:"-"`
	Items     []Value `yaml:"-"` // of a list
	Entries   []Entry `yaml:"-"` // of a mapping: its own in the order of the file, and then the merged ones
}

// Entry is a key of a mapping, with its value.
type Entry struct {
	Key   string
	Line  int
	Value Value
}

// Parse returns the document of a file. Only empty documents may follow it.
func Parse(content []byte) (Value, error) {
	var documents []Value
	// The library's check of keys makes an error for every pair of duplicates, which can exhaust the memory.
	err := yaml.Load(content, &documents, yaml.WithAllDocuments(), yaml.WithUniqueKeys(false),
		yaml.WithPlugin(loaderlimits.New(loaderlimits.AliasValue(maxAliased))))
	if err != nil || len(documents) == 0 {
		return Value{}, firstCause(err)
	}

	for _, extra := range documents[1:] {
		if extra.Kind != Null {
			return Value{}, fmt.Errorf("line %d: a second YAML document begins here: remove it, or the '---' before it",
				extra.Line)
		}
	}
	return documents[0], nil
}

// firstCause reduces the library's errors to the line and the message of the first.
func firstCause(err error) error {
	e, ok := errors.AsType[*yaml.LoadError](err)
	if !ok {
		return err
	}
	if cause, ok := errors.AsType[*yaml.LoadError](e.Unwrap()); ok {
		return firstCause(cause)
	}

	switch {
	case e.Mark.Line == 0:
		return errors.New(e.Message)
	case e.ContextMark.Line != 0 && e.ContextMark.Line != e.Mark.Line:
		return fmt.Errorf("line %d: %s %s from line %d", e.Mark.Line, e.Message, e.ContextMsg, e.ContextMark.Line)
	}
	return fmt.Errorf("line %d: %s", e.Mark.Line, e.Message)
}

// UnmarshalYAML takes a function, because Node.Decode would start the library's checks of aliases anew at each level.
func (v *Value) UnmarshalYAML(load func(any) error) error {
	if err := load((*source)(&v.Node)); err != nil {
		return err
	}

	switch v.Kind {
	case yaml.SequenceNode:
		return v.loadItems(load)
	case yaml.MappingNode:
		return v.loadEntries(load)
	}
	return nil
}

func (v *Value) loadItems(load func(any) error) error {
	var items []*Value // Without the pointer, the library would drop null items.
	err := load(&items)
	for _, item := range items {
		v.Items = append(v.Items, *cmp.Or(item, &Value{}))
	}
	return err
}

func (v *Value) loadEntries(load func(any) error) error {
	var values map[string]Value
	if err := load(&values); err != nil {
		return err
	}

	lines := map[string]int{}
	for pair := range slices.Chunk(v.Content, 2) {
		key := pair[0]
		if line, ok := lines[key.Value]; ok {
			message := fmt.Sprintf("%s is already set in line %d", key.Value, line)
			return yaml.NewLoadError(yaml.ConstructorStage, message, yaml.Mark{Line: key.Line}, nil)
		}

		lines[key.Value] = key.Line
		if key.Tag != "!!merge" {
			v.Entries = append(v.Entries, Entry{key.Value, key.Line, values[key.Value]})
			delete(values, key.Value)
		}
	}

	for _, merged := range slices.Sorted(maps.Keys(values)) {
		v.Entries = append(v.Entries, Entry{merged, v.Line, values[merged]})
	}
	return nil
}

// source receives the node that the library has arrived at.
type source yaml.Node

func (s *source) UnmarshalYAML(n *yaml.Node) error {
	*s = source(*n)
	return nil
}
