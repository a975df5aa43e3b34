package gate

import (
	"reflect"
	"slices"
	"testing"
)

// Every operation can change an exported field. New bookkeeping belongs in an unexported field, behind a method.
func TestOperationsSeeFewFields(t *testing.T) {
	var exported []string
	for _, field := range reflect.VisibleFields(reflect.TypeFor[Request]()) {
		if field.IsExported() {
			exported = append(exported, field.Name)
		}
	}
	want := []string{
		"Ctx", "Call", "Op", "Principal", "Scope", "View", "Key", "DryRun", "Partition", "Node", "Cluster", "Logger",
	}
	if !slices.Equal(exported, want) {
		t.Errorf("Request exports %v, want %v", exported, want)
	}
	if _, ok := reflect.TypeFor[*Request]().MethodByName("Do"); ok {
		t.Error("an operation can call Do")
	}
}
