package gate

import (
	"os"
	"reflect"
	"regexp"
	"slices"
	"testing"

	"github.com/lockstep-kms/lockstep/audit"
)

// The records of calls have every field that a record can have, but those of events.
func TestRecordsOfCallsAreWhole(t *testing.T) {
	source, err := os.ReadFile("record.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, field := range reflect.VisibleFields(reflect.TypeFor[audit.Record]()) {
		of := []string{"EventID", "Service", "Details"} // the log numbers records
		if !slices.Contains(of, field.Name) && !regexp.MustCompile(`(?m)^\t\t`+field.Name+`: |rec\.`+field.Name+`\b`).Match(source) {
			t.Errorf("no record of a call has audit.Record.%s: set it in record.go", field.Name)
		}
	}
}
