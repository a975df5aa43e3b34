package config

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/internal/testutil/manual"
	"github.com/lockstep-kms/lockstep/kms"
)

// TestGeneratedPage checks the tables of settings in the manual.
func TestGeneratedPage(t *testing.T) {
	const page = "../../docs/reference/configuration.md"
	defaults := Default()
	defaults.StopDelay = defaultStopDelay // Load sets it, because it depends on dev.
	var rows [][]string
	for _, s := range Settings() {
		value := formatDefault(reflect.ValueOf(defaults).FieldByIndex(s.Path))
		name := yamlName(s.Path)
		l, listed := likenessOf(name)
		if !listed || (s.Secret && l != own) {
			t.Errorf("say in alike.go whether %s should be the same on all nodes; a secret is never compared", name)
		}
		mark := map[bool]string{true: "†"}[l != own]
		rows = append(rows, []string{manual.Code(name) + mark, manual.Code(s.Env), s.Help, manual.Code(value)})
	}
	manual.Check(t, page, "node settings", manual.Table([]string{"setting", "variable", "meaning", "default"}, rows))

	rows = nil
	for _, name := range slices.Sorted(maps.Keys(kms.Settings)) {
		rows = append(rows, []string{manual.Code(name), manual.Code(kms.Settings[name].Default)})
	}
	manual.Check(t, page, "cluster settings", manual.Table([]string{"setting", "default"}, rows))
}

// formatDefault returns a value as a user would write it in a flag.
func formatDefault(v reflect.Value) string {
	if d, ok := v.Interface().(time.Duration); ok {
		return kms.ShortDuration(d)
	}
	if v.Kind() != reflect.Slice {
		return fmt.Sprint(v)
	}
	var items []string
	for i := range v.Len() {
		items = append(items, formatDefault(v.Index(i)))
	}
	return strings.Join(items, ",")
}
