package rest

import (
	"regexp"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/testutil/manual"
	"github.com/lockstep-kms/lockstep/kms"
)

// TestGeneratedPage checks the manual's table of error codes against the list in the OpenAPI document.
func TestGeneratedPage(t *testing.T) {
	d, _ := fetchDocument(t)
	list, _ := d.Components.Schemas["ErrorDetail"].Properties["code"]["description"].(string)
	var rows [][]string
	for _, item := range regexp.MustCompile("(?m)^- (\\d{3}) (`\\w+`): (.+)$").FindAllStringSubmatch(list, -1) {
		status, code, meaning := item[1], item[2], item[3]
		rows = append(rows, []string{code, status, meaning})
	}
	if len(rows) != len(kms.Codes()) {
		t.Fatalf("the OpenAPI document describes %d of %d codes", len(rows), len(kms.Codes()))
	}
	text := manual.Table([]string{"code", "status", "meaning"}, rows)
	manual.Check(t, "../../docs/reference/errors.md", "error codes", text)
}
