package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

// evil sets a terminal's window title, changes the colour, reverses the writing direction and forges a table row.
const evil = "\x1b]0;title\a\u009b31m\u202eshop\r\nforged  row"

// TestTextIsShownNotObeyed checks that any text in a response is displayed in full, and that no control sequence in it
// reaches the terminal.
func TestTextIsShownNotObeyed(t *testing.T) {
	for _, tests := range []map[string]commandTest{generalCommands(), keyCommands(), storeCommands(), identityCommands(), policyCommands(), sessionCommands()} {
		for name, tt := range tests {
			usual := answers[tt.op]
			if usual == nil {
				usual = identityAnswers[tt.op]
			}
			if usual == nil {
				continue // The operation has no response body.
			}
			t.Run(name, func(t *testing.T) {
				answer := withText(reflect.ValueOf(usual), evil).Interface()
				env := serve(t, &node{answers: map[*kms.Operation]any{tt.op: answer}})
				dir := t.TempDir()
				for file, content := range commandFiles {
					if err := os.WriteFile(filepath.Join(dir, file), []byte(content), 0o600); err != nil {
						t.Fatal(err)
					}
				}
				args := strings.Fields(strings.ReplaceAll(tt.args, "$DIR", dir))
				for _, format := range []string{"table", "json"} {
					_, stdout, stderr := lockstep(t, env, tt.stdin, append(args, "-o", format)...)
					plain := strings.NewReplacer("\n", "", "\t", "", "\r\n", "").Replace(stdout + stderr)
					// Decrypted bytes are printed unchanged.
					if at := strings.IndexFunc(plain, text.IsInvisible); at >= 0 && !strings.Contains(stdout, "\x00") {
						t.Errorf("%s: %q", format, stdout+stderr)
					}
					// A document may have several lines.
					document := strings.Contains(name, "policy") || strings.HasPrefix(name, "version get")
					if strings.Contains(stdout, "\nforged") && !document {
						t.Errorf("%s has a forged row: %q", format, stdout)
					}
					if format == "json" && stdout != "" && !json.Valid([]byte(stdout)) {
						t.Errorf("no JSON: %q", stdout)
					}
				}
			})
		}
	}
}

// withText returns a copy of v with s in every string except pagination markers, which would trigger another request.
func withText(v reflect.Value, s string) reflect.Value {
	out := reflect.New(v.Type()).Elem()
	out.Set(v)
	switch v.Kind() {
	case reflect.String:
		out.SetString(s)
	case reflect.Pointer:
		if !v.IsNil() {
			out.Set(reflect.New(v.Type().Elem()))
			out.Elem().Set(withText(v.Elem(), s))
		}
	case reflect.Slice:
		if v.Type() == reflect.TypeFor[json.RawMessage]() {
			quoted, _ := json.Marshal(s)
			out.SetBytes([]byte(strings.NewReplacer(`"Decrypt"`, string(quoted), `"192.0.2.1"`, string(quoted)).Replace(string(v.Bytes()))))
		} else if v.Type().Elem().Kind() != reflect.Uint8 && !v.IsNil() {
			out.Set(reflect.MakeSlice(v.Type(), v.Len(), v.Len()))
			for i := range v.Len() {
				out.Index(i).Set(withText(v.Index(i), s))
			}
		}
	case reflect.Map:
		if v.Len() > 0 {
			out.Set(reflect.MakeMap(v.Type()))
			for _, key := range v.MapKeys() {
				out.SetMapIndex(withText(key, s), withText(v.MapIndex(key), s))
			}
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() && !strings.Contains(f.Tag.Get("json"), "marker") {
				out.Field(i).Set(withText(v.Field(i), s))
			}
		}
	}
	return out
}
