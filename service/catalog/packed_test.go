package catalog

import (
	"reflect"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

// vary changes a field to a different value.
func vary(t *testing.T, v reflect.Value) {
	switch {
	case v.CanInt():
		v.SetInt(v.Int() + 1)
	case v.CanUint():
		v.SetUint(v.Uint() + 1)
	case v.Kind() == reflect.String:
		v.SetString(v.String() + "0")
	case v.Kind() == reflect.Bool:
		v.SetBool(!v.Bool())
	case v.Kind() == reflect.Struct:
		vary(t, v.Field(0))
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
	case v.Kind() == reflect.Slice:
		v.Set(reflect.Append(v, reflect.Zero(v.Type().Elem())))
	case v.Kind() == reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
	default:
		t.Fatalf("no other value of %v is known", v.Type())
	}
}

// Every field of a key and of its material survives packing into the trees, including fields that later releases add.
func TestPackingLosesNothing(t *testing.T) {
	changes := map[string]func(*kms.Key){
		"nothing":                 func(*kms.Key) {},
		"no material":             func(k *kms.Key) { k.Materials = nil },
		"material id in capitals": func(k *kms.Key) { k.Materials[0].ID = strings.ToUpper(k.Materials[0].ID) },
	}
	for field := range reflect.TypeFor[kms.Key]().Fields() {
		changes[field.Name] = func(k *kms.Key) { vary(t, reflect.ValueOf(k).Elem().FieldByIndex(field.Index)) }
	}
	for field := range reflect.TypeFor[kms.Material]().Fields() {
		changes["material's "+field.Name] = func(k *kms.Key) { vary(t, reflect.ValueOf(&k.Materials[0]).Elem().FieldByIndex(field.Index)) }
	}
	changes["ID"] = func(k *kms.Key) { k.ID = kms.MultiRegionIDFromBytes(raw(k)) }
	for name, change := range changes {
		want := benchKey(1)
		change(want)
		b := newBuilder(nil, "aws", nil, nil)
		b.putKey(&loadedRecord{}, want)
		item, _ := b.account(want.Scope.Account).region(want.Scope.Region).keys.Get(keyPivot(raw(want)))
		if got := item.key(); !reflect.DeepEqual(&got.Key, want) || got.ARN != kms.ARN("aws", want.Scope, "key/"+want.ID) {
			t.Errorf("%s: got %+v\nwant %+v", name, got, want)
		}
	}
}

// Listing keys does not count as using them.
func TestIdleKeyTakesLessThanAKiB(t *testing.T) {
	const keys = 5000
	l := newLab(t)
	defer l.close()
	l.unseal(l.Catalog)
	before := liveHeap()
	l.create(keys)
	if n := len(l.view().Keys(scopeA, [16]byte{}, 2*keys)); n != keys {
		t.Fatalf("%d keys of %d", n, keys)
	}
	if each := (liveHeap() - before) / keys; each > 1024 {
		t.Errorf("a key takes %.0f bytes", each)
	}
}
