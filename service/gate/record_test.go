package gate

import (
	"os"
	"reflect"
	"regexp"
	"slices"
	"testing"

	"github.com/lockstep-kms/lockstep/audit"
)

// The records of calls set every field of audit.Record, except the fields that are only for events.
func TestRecordsOfCallsAreWhole(t *testing.T) {
	source, err := os.ReadFile("record.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, field := range reflect.VisibleFields(reflect.TypeFor[audit.Record]()) {
		of := []string{"EventID", "Service", "Details"} // The log assigns EventID.
		of = append(of, "ErrorReason", "Denial")        // SetError sets them.
		if !slices.Contains(of, field.Name) && !regexp.MustCompile(`(?m)^\t\t`+field.Name+`: |rec\.`+field.Name+`\b`).Match(source) {
			t.Errorf("no record of a call has audit.Record.%s: set it in record.go", field.Name)
		}
	}
}
