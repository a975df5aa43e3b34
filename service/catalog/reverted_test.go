package catalog

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

// excusedFields lists, by reason, the stored fields whose change a restore need not report. A struct field stands for
// all that it contains, and a bare type for the existence of its record.
var excusedFields = map[string]string{
	"it is fixed when the record is created": `Account.ID Account.Name Account.Operator Account.Created
		Credential.AccessKeyID Credential.Account Credential.Identity Credential.Secret Credential.Created
		Credential.Holder Credential.CreatedBy
		Key.Scope Key.ID Key.Spec Key.Usage Key.Origin Key.Created Key.Managed Key.External
		Transit.Type Transit.KeySize Transit.Convergent
		Alias.Scope Alias.Name Setting.Name SecretID.Account SecretID.Role SecretID.Identity
		Grant.Scope Grant.KeyID Grant.ID Grant.Name Grant.GranteePrincipal Grant.RetiringPrincipal Grant.Operations
		Grant.Constraints Grant.Issuer Grant.IssuingAccount Grant.Created Grant.Bindings
		Suspension.Account Suspension.Issuer Suspension.Name`,
	"it is bookkeeping that nobody sets": `Alias.Created Alias.Updated Setting.Changed Setting.Longest Rotation.Next
		Key.Destroying Material.Created Material.WaitingSince Material.Epoch
		SecretID.Created SecretID.CreatedBy SecretID.Seed`,
	"it changes with the key's versions, which are reported": `Key.OnDemand Key.Pinned
		Material.Version Material.Rotated Material.Rotation Material.Vault`,
	"it changes with the deletion, which is reported": `DeletionNote.Requester DeletionNote.Name`,
	"it is reported if the backup has the deletion":   `DeletionNote.RejectedBy`,
	"either the key or its policy record is reported": `Key.DefaultPolicy Policy`,
	"the deleted identity is reported":                `Suspension.FirstID Suspension.LastID`,
	"each replica is reported as a key":               `MultiRegion.Regions`,
	"a restore ends secret ids with counted uses":     `SecretID.UsesLeft SecretID.Epoch`,
	"package backup compares the validity of tokens":  `Suspension.Generation`,
	"an open item has no effect until it is accepted": `OpenItem OpenItem.Created OpenItem.Scope OpenItem.What
		OpenItem.Name OpenItem.How OpenItem.Record OpenItem.Field OpenItem.Here OpenItem.There OpenItem.Body
		OpenItem.Scopes OpenItem.Needs OpenItem.Index`,
}

// storedField is a value in a body. Its path holds the TYPE.FIELD names that lead to it.
type storedField struct {
	path  []string
	value reflect.Value
}

// expandFields gives every pointer and every list of structs in v an element, and returns the innermost fields.
func expandFields(v reflect.Value, path ...string) (all []storedField) {
	switch {
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		return expandFields(v.Elem(), path...)
	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Struct:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		return expandFields(v.Index(0), path...)
	case v.Kind() != reflect.Struct:
		return []storedField{{path, v}}
	}
	switch body := v.Addr().Interface().(type) {
	case *kms.Material:
		body.ID = path[0] // Materials are matched by their ids.
	case *kms.Suspension:
		body.Since = 1
	case *kms.Key:
		body.Deletion = 2
	}
	for f, value := range v.Fields() {
		if f.IsExported() && f.Name != "Schema" {
			all = append(all, expandFields(value, append(slices.Clip(path), v.Type().Name()+"."+f.Name)...)...)
		}
	}
	return all
}

func changeValue(v reflect.Value) {
	switch {
	case v.CanInt():
		v.SetInt(v.Int() ^ 1)
	case v.CanUint():
		v.SetUint(1)
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.Kind() == reflect.String:
		v.SetString("changed")
	case v.Kind() == reflect.Array:
		changeValue(v.Index(0))
	case v.Kind() == reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(reflect.Zero(v.Type().Key()), reflect.Zero(v.Type().Elem()))
	default:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
	}
}

// restoreReport returns all that a restore says about one record.
func restoreReport(k *Kind, is, was any) (said string) {
	if is != nil {
		said += k.Lost(is, was).How
	}
	if was != nil {
		said += k.Revived(was, is).How
	}
	if k.Warn != nil {
		said += k.Warn(is, was).How
	}
	return said
}

func TestEveryStoredFieldIsReportedOrExcused(t *testing.T) {
	excused := map[string]bool{}
	for _, names := range excusedFields {
		for name := range strings.FieldsSeq(names) {
			excused[name] = true
		}
	}
	unused := maps.Clone(excused)
	for _, k := range Reported(nil) {
		base := k.NewBody()
		fields := expandFields(reflect.ValueOf(base).Elem())
		if said := restoreReport(k, base, base); k.Warn != nil && said != "" {
			t.Errorf("an unchanged %v %s", k.ID, said)
		}
		check := func(changed any, path ...string) {
			if restoreReport(k, base, changed) != "" && restoreReport(k, changed, base) != "" {
				return
			}
			if i := slices.IndexFunc(path, func(name string) bool { return excused[name] }); i >= 0 {
				delete(unused, path[i])
				return
			}
			t.Errorf("a restore silently undoes a change of %v: warn in reverted.go, or add it to excusedFields", path)
		}
		check(nil, reflect.TypeOf(base).Elem().Name())
		for i, f := range fields {
			changed := k.NewBody()
			changeValue(expandFields(reflect.ValueOf(changed).Elem())[i].value)
			check(changed, f.path...)
		}
	}
	for name := range unused {
		t.Errorf("%s needs no excuse", name)
	}
}

func TestRestoreWarnsOfAnUndoneRotationToImportedMaterial(t *testing.T) {
	first, second := kms.Material{Version: 1, ID: "a"}, kms.Material{Version: 2, ID: "b"}
	is := &kms.Key{Materials: []kms.Material{first, second}}
	was := &kms.Key{Materials: []kms.Material{first}, Announced: &second}
	if said := restoreReport(kindOfBody(is), is, was); said != "returns to the backup's current version" {
		t.Errorf("the restore says %q", said)
	}
}
