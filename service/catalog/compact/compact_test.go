package compact

import (
	"bytes"
	"encoding/hex"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

func example() *kms.Key {
	return &kms.Key{Schema: 1, Scope: kms.Scope{Account: "111122223333", Region: "eu-west-1"}, ID: "00112233-4455-6677-8899-aabbccddeeff",
		State: kms.StateDisabled, Spec: kms.SymmetricDefault, Usage: kms.EncryptDecrypt, Origin: kms.OriginAWSKMS, Description: "für", Created: 1 << 40,
		Tags: map[string]string{"b": "", "a": "x"}, DefaultPolicy: true, Materials: []kms.Material{{Version: 1, ID: strings.Repeat("c4", 32), Created: 1 << 40}}}
}

func golden(t testing.TB) []byte {
	text, err := os.ReadFile("testdata/key.hex")
	if err != nil {
		t.Fatal(err)
	}
	b, err := hex.DecodeString(strings.Join(strings.Fields(string(text)), ""))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestGolden(t *testing.T) {
	if b, _ := Encode(example()); !bytes.Equal(b, golden(t)) {
		t.Errorf("written as %x", b)
	}
	if k, err := Decode(golden(t)); err != nil || !reflect.DeepEqual(k, example()) {
		t.Errorf("read as %+v, %v", k, err)
	}
}

// Every field, including fields added later, is cleared and set in turn. The key must either round-trip completely or
// have no compact form.
func TestNoFieldIsLost(t *testing.T) {
	k := example()
	for _, part := range []any{k, &k.Scope, &k.Materials[0]} {
		for field, value := range reflect.ValueOf(part).Elem().Fields() {
			was := reflect.ValueOf(value.Interface())
			for _, other := range []reflect.Value{reflect.Zero(field.Type), filled(field.Type)} {
				value.Set(other)
				if b, ok := Encode(k); ok {
					if back, err := Decode(b); err != nil || !reflect.DeepEqual(back, k) {
						t.Errorf("%s = %v comes back as %+v, %v", field.Name, other, back, err)
					}
				}
			}
			value.Set(was)
		}
	}
}

func filled(t reflect.Type) reflect.Value {
	switch t.Kind() {
	case reflect.Pointer:
		return reflect.New(t.Elem())
	case reflect.Slice:
		return reflect.MakeSlice(t, 2, 2)
	case reflect.Struct:
		return reflect.Zero(t)
	case reflect.Map:
		return reflect.ValueOf(map[string]string{"": strings.Repeat("long", 99)})
	case reflect.Bool:
		return reflect.ValueOf(true)
	}
	return reflect.ValueOf('7').Convert(t)
}

func TestMalformedIsRefused(t *testing.T) {
	good := string(golden(t))
	for name, b := range map[string]string{
		"cut in the head": good[:textsOffset-1], "no texts": good[:textsOffset], "cut in a text": good[:textsOffset+3],
		"a tag without a value": good + "\x01c",
		"a tag twice":           good + "\x01b\x00", "no UTF-8": good + "\x01\xff\x00", "an unknown flag": "\x02\x02" + good[2:],
		"a huge length": good + strings.Repeat("\xff", 9) + "\x01",
	} {
		if _, err := Decode([]byte(b)); err == nil {
			t.Errorf("%s is read", name)
		}
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(golden(f))
	f.Fuzz(func(t *testing.T, b []byte) {
		k, err := Decode(b)
		if err != nil {
			return
		}
		b, _ = Encode(k)
		if again, err := Decode(b); err != nil || !reflect.DeepEqual(again, k) {
			t.Errorf("%+v comes back as %+v, %v", k, again, err)
		}
	})
}
