package config

import (
	"reflect"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/testutil/released"
)

// TestReleased checks the settings, in files and as environment variables, against earlier releases. Their flags are
// checked with the command.
func TestReleased(t *testing.T) {
	var now []string
	for _, s := range Settings() {
		now = append(now, "variable "+s.Env)
	}
	released.CheckPromises(t, "settings", append(now, settingsIn("", reflect.TypeFor[Node]())...))
}

// settingsIn lists the settings by their names in a configuration file.
func settingsIn(at string, of reflect.Type) (all []string) {
	for i := range of.NumField() {
		f := of.Field(i)
		name := at + f.Tag.Get("yaml")
		switch {
		case f.Type.Kind() == reflect.Struct:
			all = append(all, settingsIn(name+".", f.Type)...)
		case f.Type.Kind() == reflect.Slice && f.Type.Elem().Kind() == reflect.Struct:
			all = append(all, settingsIn(name+"[].", f.Type.Elem())...)
		default:
			all = append(all, "setting "+name+": "+f.Type.String())
		}
	}
	return all
}
