package catalog

import (
	"fmt"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/internal/testutil/released"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/seal"
)

// fieldsOf lists the stored fields of a type and of its nested types, each with its key.
func fieldsOf(t reflect.Type, all map[string]bool) {
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice:
		fieldsOf(t.Elem(), all)
	case reflect.Struct:
		for i := range t.NumField() {
			if f := t.Field(i); f.IsExported() {
				key, _, _ := strings.Cut(f.Tag.Get("cbor"), ",")
				all[t.String()+"."+f.Name+" "+key] = true
				fieldsOf(f.Type, all)
			}
		}
	}
}

// A node rejects a record, token or seal configuration that has an unknown field, and cannot use an unknown key spec or
// setting. testdata lists the fields that the last release knows. Any other field needs a higher level.
func TestWhatIsStoredHasALevel(t *testing.T) {
	const release = released.Last
	now := map[string]bool{}
	for _, kind := range fsm.Kinds() {
		if newBody := KindOf(kind).newBody; newBody != nil {
			body := newBody()
			fieldsOf(reflect.TypeOf(body), now)
		}
	}
	fieldsOf(reflect.TypeFor[auth.Session](), now)
	fieldsOf(reflect.TypeFor[seal.Config](), now)
	for _, spec := range kms.KeySpecs {
		if _, served := spec.Spec(); served {
			now["key spec "+string(spec)] = true
		}
	}
	for name := range kms.Settings {
		now["setting "+name] = true
	}
	file := fmt.Sprintf("testdata/release%d.txt", release)
	if os.Getenv("LOCKSTEP_RELEASED") == fmt.Sprint(release) {
		lines := strings.Join(slices.Sorted(maps.Keys(now)), "\n") + "\n"
		if err := os.WriteFile(file, []byte(lines), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	then := strings.Split(strings.TrimSpace(string(text)), "\n")
	for _, known := range then {
		if !now[known] {
			t.Errorf("data of release %d has %s, which is gone or has another key", release, known)
		}
	}
	for stored := range now {
		name := stored
		if !strings.HasPrefix(name, "key spec ") && !strings.HasPrefix(name, "setting ") {
			name, _, _ = strings.Cut(stored, " ")
		}
		leveled := slices.ContainsFunc(level.Table, func(f *level.Feature) bool {
			return f.Level > release && slices.Contains(slices.Concat(f.Fields, f.Values), name)
		})
		if leveled == slices.Contains(then, stored) {
			t.Errorf("release %d does not know %q: name it among the Fields or Values of a feature of a higher level "+
				"in level/table.go, and write it only after View.RequireLevel", release, name)
		}
	}
}
