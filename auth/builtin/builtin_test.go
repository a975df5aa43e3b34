package builtin

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

// holdsSecret reports whether a type has a field of a redacting type, at any depth.
func holdsSecret(t reflect.Type) bool {
	switch {
	case strings.HasSuffix(t.PkgPath(), "/redact"):
		return true
	case t.Kind() == reflect.Pointer, t.Kind() == reflect.Slice, t.Kind() == reflect.Map:
		return holdsSecret(t.Elem())
	case t.Kind() == reflect.Struct:
		for f := range t.Fields() {
			// AWS redacts the id of a key store's credential, although it opens nothing.
			if f.IsExported() && f.Name != "AccessKeyID" && holdsSecret(f.Type) {
				return true
			}
		}
	}
	return false
}

// The policies grow with the operation table, so this test judges each new operation by other means than they do.
func TestNobodyGainsTooMuch(t *testing.T) {
	if !holdsSecret(kms.OpGetSecret.AnswerType()) {
		t.Fatal("the test does not see a secret's value")
	}
	for _, p := range Policies[1:] {
		actions := p.Actions()
		for _, o := range kms.OperationsWithAction(kms.AnyAPI) {
			if !slices.Contains(actions, o.Action) {
				continue
			}
			if o.Used || o.Resource == kms.ResourceRole || o.Mutates && o.Resource == kms.ResourceIdentity {
				t.Errorf("%s uses keys or becomes somebody else by %s", p.Name, o.Name)
			}
			if p.Name == "LockstepAuditor" && (o.Mutates || holdsSecret(o.AnswerType()) || o == kms.OpSaveSnapshot) {
				t.Errorf("the auditor changes something or gets a secret by %s", o.Name)
			}
		}
	}
}

func TestWhoHandlesOpenItems(t *testing.T) {
	for name, want := range map[string]string{
		"LockstepOperator": "lockstep:DismissOpenItems lockstep:ListOpenItems",
		"LockstepAuditor":  "lockstep:ListOpenItems",
	} {
		got := slices.DeleteFunc(Named(name).Actions(), func(a string) bool { return !strings.Contains(a, "OpenItem") })
		if strings.Join(got, " ") != want {
			t.Errorf("%s allows %v", name, got)
		}
	}
}
