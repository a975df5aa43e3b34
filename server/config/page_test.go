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
		rows = append(rows, []string{manual.Code(yamlName(s.Path)), manual.Code(s.Env), s.Help, manual.Code(value)})
	}
	manual.Check(t, page, "node settings", manual.Table([]string{"setting", "variable", "meaning", "default"}, rows))

	rows = nil
	for _, name := range slices.Sorted(maps.Keys(kms.Settings)) {
		rows = append(rows, []string{manual.Code(name), manual.Code(kms.Settings[name].Default)})
	}
	manual.Check(t, page, "cluster settings", manual.Table([]string{"setting", "default"}, rows))
}

// yamlName returns the dotted name of the field of Node at an index path, such as api_tls.cert_file.
func yamlName(path []int) string {
	var names []string
	for i := range path {
		names = append(names, reflect.TypeFor[Node]().FieldByIndex(path[:i+1]).Tag.Get("yaml"))
	}
	return strings.Join(names, ".")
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
