package keys

import (
	"reflect"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/kms"
)

// keyFields holds three decisions for each field of kms.Key.
var keyFields = map[string]struct {
	erased  bool // from the tombstone, which outlives the key: see tombstoneOf
	copied  bool // to a new replica key, because all regions must agree on it: see replicaOf
	counted bool // by limits.SpareKeyBytes and by the catalog's cutoff.key, because callers can make it large
}{
	"Schema":        {},
	"Scope":         {},
	"ID":            {copied: true},
	"State":         {},
	"Spec":          {copied: true},
	"Usage":         {copied: true},
	"Origin":        {copied: true},
	"Description":   {erased: true, counted: true},
	"Tags":          {erased: true, counted: true},
	"Created":       {},
	"Materials":     {copied: true, counted: true},
	"DefaultPolicy": {},
	"Managed":       {},
	"Rotation":      {}, // Only the primary key rotates.
	"OnDemand":      {},
	"Deletion":      {},
	"Window":        {},
	"MultiRegion":   {}, // It is written to all regions together.
	"Announced":     {copied: true, counted: true},
	"Destroying":    {},
	"MinDecryption": {copied: true},
	"MinEncryption": {copied: true},
	"Merged":        {copied: true, counted: true},
	"Transit":       {}, // Only single-Region keys have this and the next two.
	"Pinned":        {},
	"External":      {},
	"Note":          {},
}

func TestEveryKeyFieldHasItsDecisions(t *testing.T) {
	for field := range reflect.TypeFor[kms.Key]().Fields() {
		want, decided := keyFields[field.Name]
		if !decided {
			t.Errorf("kms.Key.%s is not in keyFields. Decide whether it is erased, copied and counted.", field.Name)
			continue
		}

		bare := kms.Key{Origin: kms.OriginExternal} // Only such a key has announced material.
		key := bare
		reflect.ValueOf(&key).Elem().FieldByIndex(field.Index).Set(nonZero(field.Type))
		isSet := func(k kms.Key) bool { return !reflect.ValueOf(k).FieldByIndex(field.Index).IsZero() }

		got := want
		got.erased = !isSet(tombstoneOf(&key))
		got.copied = !reflect.DeepEqual(replicaOf(&key), replicaOf(&bare))
		got.counted = limits.SpareKeyBytes(&key) < limits.SpareKeyBytes(&bare)
		if got != want {
			t.Errorf("kms.Key.%s: got %+v, want %+v", field.Name, got, want)
		}
	}
}

func nonZero(t reflect.Type) reflect.Value {
	switch t {
	case reflect.TypeFor[kms.Scope]():
		return reflect.ValueOf(kms.Scope{Region: "x"})
	case reflect.TypeFor[*kms.MultiRegion]():
		return reflect.ValueOf(&kms.MultiRegion{Regions: []string{"x"}})
	}

	switch t.Kind() {
	case reflect.Pointer:
		return reflect.New(t.Elem())
	case reflect.Slice:
		return reflect.MakeSlice(t, 1, 1)
	case reflect.Map:
		return reflect.ValueOf(map[string]string{"x": "x"})
	case reflect.Bool:
		return reflect.ValueOf(true)
	}
	return reflect.ValueOf('x').Convert(t)
}
