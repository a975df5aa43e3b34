// Package settings fills a struct from a YAML file, environment variables and flags. Struct tags describe each setting:
// yaml is its name, help is its description, and secret marks a value that is never shown.
//
// Each setting has the same name and accepts the same values in all three sources. An error names the setting and its
// line in the file, never a Go type. Most importantly, an unknown name in the file is an error, so a misspelled setting
// is not silently ignored.
package settings

import (
	"cmp"
	"encoding"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Setting describes the flag and the environment variable of one setting.
type Setting struct {
	Flag   string // "api-tls-cert-file"
	Env    string // "LOCKSTEP_API_TLS_CERT_FILE"
	Help   string
	Bool   bool
	Secret bool  // never shown; prefer the file or a variable over the flag
	Path   []int // index path of the field in the struct
}

// Of lists the settings of the struct t, in the order of its fields.
func Of(t reflect.Type) []Setting { return collectSettings(t, "", "", nil) }

// collectSettings lists the settings of a group. Groups can share a type, so the group's tag can supply the help of a
// setting, under the setting's name.
func collectSettings(t reflect.Type, prefix string, group reflect.StructTag, path []int) (all []Setting) {
	for i := range t.NumField() {
		f := t.Field(i)
		name := prefix + f.Tag.Get("yaml")
		at := append(slices.Clone(path), i)
		if f.Type.Kind() == reflect.Struct {
			all = append(all, collectSettings(f.Type, name+"_", f.Tag, at)...)
			continue
		}
		all = append(all, Setting{
			Flag: strings.ReplaceAll(name, "_", "-"), Env: "LOCKSTEP_" + strings.ToUpper(name),
			Help: cmp.Or(group.Get(f.Tag.Get("yaml")), f.Tag.Get("help")),
			Bool: f.Type.Kind() == reflect.Bool, Secret: f.Tag.Get("secret") != "", Path: at,
		})
	}
	return all
}

// Load fills a struct, which is passed as a pointer. It reads the file at path (unless path is empty), then the
// environment through lookupEnv, then the flags. The flags are keyed by name. Later sources override earlier sources.
func Load(into any, path string, lookupEnv func(string) (string, bool), flags map[string]string) error {
	v := reflect.ValueOf(into).Elem()
	if path != "" {
		if err := readFile(v, path); err != nil {
			return err
		}
	}
	for _, s := range Of(v.Type()) {
		if text, ok := lookupEnv(s.Env); ok {
			if err := setText(v.FieldByIndex(s.Path), text); err != nil {
				return fmt.Errorf("variable %s: %w", s.Env, err)
			}
		}
		if text, ok := flags[s.Flag]; ok {
			if err := setText(v.FieldByIndex(s.Path), text); err != nil {
				return fmt.Errorf("flag --%s: %w", s.Flag, err)
			}
		}
	}
	return nil
}

// setText sets one setting from the text of a variable or flag.
func setText(v reflect.Value, text string) error {
	switch v.Interface().(type) {
	case time.Duration:
		d, err := time.ParseDuration(text)
		if err != nil {
			return fmt.Errorf("%q is not a duration such as 500ms or 2s", text)
		}
		v.SetInt(int64(d))
	case string:
		v.SetString(text)
	case bool:
		b, err := strconv.ParseBool(text)
		if err != nil {
			return fmt.Errorf("%q is neither true nor false", text)
		}
		v.SetBool(b)
	case int, int64:
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil {
			return fmt.Errorf("%q is not a whole number", text)
		}
		v.SetInt(n)
	case uint64:
		n, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			return fmt.Errorf("%q is not a whole number", text)
		}
		v.SetUint(n)
	default:
		return setList(v, splitList(text))
	}
	return nil
}

// setList sets a slice of strings, or a slice of values that implement encoding.TextUnmarshaler.
func setList(v reflect.Value, items []string) error {
	if _, texts := v.Interface().([]string); texts {
		v.Set(reflect.ValueOf(items))
		return nil
	}
	all := reflect.MakeSlice(v.Type(), len(items), len(items))
	for i, item := range items {
		if err := all.Index(i).Addr().Interface().(encoding.TextUnmarshaler).UnmarshalText([]byte(item)); err != nil {
			return err
		}
	}
	v.Set(all)
	return nil
}

func splitList(text string) []string {
	var out []string
	for item := range strings.SplitSeq(text, ",") {
		if item = strings.TrimSpace(item); item != "" {
			out = append(out, item)
		}
	}
	return out
}
