package ttlv

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
)

func unhex(t testing.TB, text string) []byte {
	b, err := hex.DecodeString(strings.ReplaceAll(text, " ", ""))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

const tag Tag = 0x420020

var vectors = map[string]Item{
	"420020 02 00000004 00000008 00000000": tag.Int(8),
	"420020 02 00000004 FFFFFFFE 00000000": tag.Int(-2),
	"420020 03 00000008 01B69B4BA5749200":  {Tag: tag, Type: LongInteger, Number: 123456789000000000},
	"420020 04 00000008 0000000000000100":  {Tag: tag, Type: BigInteger, Bytes: []byte{6: 1, 7: 0}},
	"420020 05 00000004 80000001 00000000": tag.Enum(0x80000001),
	"420020 06 00000008 0000000000000001":  {Tag: tag, Type: Boolean, Number: 1},
	"420020 07 00000005 48656C6C6F 000000": tag.Text("Hello"),
	"420020 08 00000003 010203 0000000000": tag.Bytes([]byte{1, 2, 3}),
	"420020 09 00000008 0000000047DA67F8":  tag.Date(1205495800_000),
	"420020 0A 00000004 000D2F00 00000000": {Tag: tag, Type: Interval, Number: 864000},

	"420020 01 00000010 420020 07 00000001 61 00000000000000": tag.Of(tag.Text("a")),
}

func TestVectors(t *testing.T) {
	for text, item := range vectors {
		want := unhex(t, text)
		if got := item.Encode(); !bytes.Equal(got, want) || item.Size() != len(want) {
			t.Errorf("%s is encoded as %X", text, got)
		}
		if got, err := Decode(want); err != nil || !reflect.DeepEqual(got, []Item{item}) {
			t.Errorf("%s is decoded wrongly: %v", text, err)
		}
	}
}

var malformed = map[string]string{
	"a short header":      "420020 02 0000",
	"no padding":          "420020 02 00000004 00000008",
	"the largest length":  "420020 08 FFFFFFFF 0000000000000000",
	"type 0":              "420020 00 00000000",
	"type 11":             "420020 0B 00000008 0000000000000000",
	"a long integer":      "420020 02 00000008 0000000000000000",
	"an empty date":       "420020 09 00000000",
	"invalid UTF-8":       "420020 07 00000001 FF00000000000000",
	"an overhanging item": "420020 01 00000008 420020 08 00000008 420020 08 00000000",
}

func TestMalformed(t *testing.T) {
	for name, text := range malformed {
		if _, err := Decode(unhex(t, text)); err == nil {
			t.Errorf("%s is accepted", name)
		}
	}
}

func TestBounds(t *testing.T) {
	deep := tag.Int(1)
	for range MaxDepth - 1 {
		deep = tag.Of(deep)
	}
	wide := tag.Of(slices.Repeat([]Item{tag.Of()}, MaxItems-1)...)
	for name, most := range map[string]Item{"levels": deep, "items": wide} {
		if _, err := Decode(most.Encode()); err != nil {
			t.Errorf("the most %s: %v", name, err)
		}
		if _, err := Decode(tag.Of(most).Encode()); err == nil {
			t.Errorf("too many %s are accepted", name)
		}
	}
}

func TestItemsPrintNoValue(t *testing.T) {
	for _, verb := range []string{"%v", "%+v", "%#v", "%s", "%x"} {
		if got := fmt.Sprintf(verb, tag.Text("secret")); got != "item 420020" {
			t.Errorf("%s prints %s", verb, got)
		}
	}
}

func FuzzDecode(f *testing.F) {
	for text := range vectors {
		f.Add(unhex(f, text))
	}
	for _, text := range malformed {
		f.Add(unhex(f, text))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		items, err := Decode(b)
		if err != nil {
			return
		}
		encoded := tag.Of(items...).Encode()[HeaderSize:]
		if again, err := Decode(encoded); err != nil || len(encoded) != len(b) || !reflect.DeepEqual(again, items) {
			t.Fatalf("%X becomes %X: %v", b, encoded, err)
		}
	})
}
