package awskms

import (
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/testutil/manual"
)

// shapeNames maps AWS's names for the structures inside requests and responses to their types.
var shapeNames = map[string]reflect.Type{
	"LookupAttribute": reflect.TypeFor[lookupAttribute](), "Event": reflect.TypeFor[event](),
	"Resource":      reflect.TypeFor[eventResource](),
	"RecipientInfo": reflect.TypeFor[recipient](), "Tag": reflect.TypeFor[tag](),
	"TagFilter": reflect.TypeFor[tagFilter](), "ResourceTagMapping": reflect.TypeFor[resourceTags](), "GetResources.Tag": reflect.TypeFor[resourceTag](),
	"GrantConstraints": reflect.TypeFor[grantConstraints](),
	"GrantListEntry":   reflect.TypeFor[grantEntry](), "AliasListEntry": reflect.TypeFor[aliasEntry](), "KeyListEntry": reflect.TypeFor[keyEntry](),
	"KeyMetadata": reflect.TypeFor[keyMetadata](), "MultiRegionConfiguration": reflect.TypeFor[multiRegion](), "MultiRegionKey": reflect.TypeFor[regionalKey](),
	"XksKeyConfigurationType": reflect.TypeFor[xksKey](), "CustomKeyStoresListEntry": reflect.TypeFor[storeEntry](), "XksProxyConfigurationType": reflect.TypeFor[xksConfiguration](),
	"XksProxyAuthenticationCredentialType": reflect.TypeFor[xksCredential](), "KeyLastUsageData": reflect.TypeFor[lastUsage](), "RotationsListEntry": reflect.TypeFor[rotationEntry](),
}

// findNested collects the structure types of a shape's fields, including those in lists.
func findNested(t reflect.Type, found map[reflect.Type]bool) {
	for i := range t.NumField() {
		of := t.Field(i).Type
		for of.Kind() == reflect.Pointer || of.Kind() == reflect.Slice && of.Elem().Kind() != reflect.Uint8 {
			of = of.Elem()
		}
		if of == reflect.TypeFor[requestTag]() {
			of = reflect.TypeFor[tag]() // The two types have the same fields.
		}
		if of.Kind() == reflect.Struct && !found[of] {
			found[of] = true
			findNested(of, found)
		}
	}
}

// cell formats a shape as testdata/fields.txt shows it.
func cell(t reflect.Type) string {
	var names []string
	for i := range t.NumField() {
		name, _, _ := strings.Cut(t.Field(i).Tag.Get("json"), ",")
		if strings.HasPrefix(t.Field(i).Tag.Get("is"), "required") {
			name += "*"
		}
		names = append(names, name)
	}
	if len(names) == 0 {
		return "none"
	}
	return strings.Join(names, ", ")
}

// TestPageOfCompatibility checks docs/reference/aws-kms.md against the shapes. Every operation and structure must be
// named in one row, and the rows must name nothing else. Their fields must match testdata/fields.txt.
func TestPageOfCompatibility(t *testing.T) {
	const path = "../../docs/reference/aws-kms.md"
	page := manual.Section(t, path, "")
	rows := map[string]int{}
	tables := manual.Section(t, path, "Operations") + manual.Section(t, path, "Structures")
	firstCells := regexp.MustCompile("(?m)^\\| `[^|]+").FindAllString(tables, -1)
	for _, m := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(strings.Join(firstCells, ""), -1) {
		rows[m[1]]++
	}
	for _, row := range regexp.MustCompile("(?m)^\\| `[^|]+[ |]*$").FindAllString(tables, -1) {
		t.Errorf("the row does not say what differs: %s", row)
	}
	fields, err := os.ReadFile("testdata/fields.txt")
	if err != nil {
		t.Fatal(err)
	}
	want := func(name string, cells ...string) {
		if line := "\n" + name + " | " + strings.Join(cells, " | ") + "\n"; !strings.Contains(string(fields), line) {
			t.Errorf("testdata/fields.txt lacks the line%s", line)
		}
		if rows[name] != 1 {
			t.Errorf("%s is in %d rows, want 1", name, rows[name])
		}
		delete(rows, name)
	}
	found := map[reflect.Type]bool{}
	for _, a := range actions() {
		want(a.operation.Name, cell(a.input), cell(a.output))
		findNested(a.input, found)
		findNested(a.output, found)
	}
	for name, shape := range shapeNames {
		if !found[shape] {
			t.Errorf("%s is in no request or answer", name)
		}
		delete(found, shape)
		want(name, cell(shape))
	}
	for shape := range found {
		t.Errorf("%v has no name of AWS's", shape)
	}
	for name := range rows {
		t.Errorf("there is no operation or structure %s", name)
	}
	for _, kind := range slices.Collect(func(yield func(string) bool) {
		for _, x := range exceptions {
			if !yield(x.name) {
				return
			}
		}
		for _, name := range taggingAPI.errorNames {
			if !yield(name) {
				return
			}
		}
		for _, name := range authExceptionNames {
			if !yield(name) {
				return
			}
		}
	}) {
		if !strings.Contains(page, kind) {
			t.Errorf("the page does not name %s", kind)
		}
	}
}
