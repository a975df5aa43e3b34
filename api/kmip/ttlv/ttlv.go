// Package ttlv reads and writes KMIP's binary encoding: items of a tag, a type, a length and a value (KMIP 1.4, 9.1).
package ttlv

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"unicode/utf8"
)

// These limits apply to what Decode takes.
const (
	MaxDepth = 12
	MaxItems = 2048
)

// HeaderSize is the size of an item's tag, type and length.
const HeaderSize = 8

// Tag says what an item means.
type Tag uint32

// Type says how an item's value is encoded.
type Type uint8

// These are the types of KMIP 1.
const (
	Structure Type = iota + 1
	Integer
	LongInteger
	BigInteger
	Enumeration
	Boolean
	TextString
	ByteString
	DateTime
	Interval
)

// fixedSizes has the size of each type's values, or 0 if that varies.
var fixedSizes = [...]int{Integer: 4, LongInteger: 8, Enumeration: 4, Boolean: 8, DateTime: 8, Interval: 4}

// Item is a value or a structure. The zero Item stands for one that is absent, and is not encoded.
type Item struct {
	Tag    Tag
	Type   Type
	Number int64  // the value of a type of fixed size; a date is in Unix seconds
	Bytes  []byte // the value of a string or a big integer
	Items  []Item
}

// Format prints no value, because that may be a key.
func (i Item) Format(f fmt.State, _ rune) { fmt.Fprintf(f, "item %06X", uint32(i.Tag)) }

// Present reports whether i is not the zero Item.
func (i Item) Present() bool { return i.Type != 0 }

// If returns i, or the zero Item unless the condition holds.
func (i Item) If(condition bool) Item {
	if !condition {
		return Item{}
	}
	return i
}

// Find returns the first item with a tag, at the end of a path of structures.
func (i Item) Find(path ...Tag) Item {
	for _, tag := range path {
		at := slices.IndexFunc(i.Items, func(one Item) bool { return one.Tag == tag })
		if at < 0 {
			return Item{}
		}
		i = i.Items[at]
	}
	return i
}

// Of returns a structure.
func (t Tag) Of(items ...Item) Item { return Item{Tag: t, Type: Structure, Items: items} }

// Int returns an integer.
func (t Tag) Int(n int) Item { return Item{Tag: t, Type: Integer, Number: int64(n)} }

// Enum returns a value of an enumeration.
func (t Tag) Enum(n uint32) Item { return Item{Tag: t, Type: Enumeration, Number: int64(n)} }

// Text returns a text string.
func (t Tag) Text(s string) Item { return Item{Tag: t, Type: TextString, Bytes: []byte(s)} }

// Bytes returns a byte string, which shares its memory with b.
func (t Tag) Bytes(b []byte) Item { return Item{Tag: t, Type: ByteString, Bytes: b} }

// Date returns the date of a time in Unix milliseconds.
func (t Tag) Date(ms int64) Item { return Item{Tag: t, Type: DateTime, Number: ms / 1000} }

func padded(length int64) int64 { return (length + 7) &^ 7 }

// Size returns the length of the item's encoding.
func (i Item) Size() int {
	if !i.Present() {
		return 0
	}
	size := HeaderSize + int(padded(int64(fixedSizes[i.Type]+len(i.Bytes))))
	for n := range i.Items {
		size += i.Items[n].Size()
	}
	return size
}

// Encode returns the item's encoding. It leaves no other copy in memory, so the caller can wipe it.
func (i Item) Encode() []byte { return i.appendTo(make([]byte, 0, i.Size())) }

func (i *Item) appendTo(b []byte) []byte {
	if !i.Present() {
		return b
	}
	b = binary.BigEndian.AppendUint64(b, uint64(i.Tag)<<40|uint64(i.Type)<<32)
	start := len(b)
	switch fixedSizes[i.Type] {
	case 4:
		b = binary.BigEndian.AppendUint32(b, uint32(i.Number))
	case 8:
		b = binary.BigEndian.AppendUint64(b, uint64(i.Number))
	default:
		b = append(b, i.Bytes...)
	}
	for n := range i.Items {
		b = i.Items[n].appendTo(b)
	}
	binary.BigEndian.PutUint32(b[start-4:], uint32(len(b)-start))
	return b[:padded(int64(len(b)))]
}

// Header returns the parts of an item's first bytes.
func Header(b [HeaderSize]byte) (_ Tag, _ Type, length int64) {
	return Tag(binary.BigEndian.Uint32(b[:]) >> 8), Type(b[3]), int64(binary.BigEndian.Uint32(b[4:]))
}

// Decode parses a sequence of items. Their strings share their memory with b. No error contains a value.
func Decode(b []byte) ([]Item, error) {
	left := MaxItems
	return decode(b, MaxDepth, &left)
}

func decode(b []byte, depth int, left *int) ([]Item, error) {
	count := 0
	for rest := b; len(rest) > 0; count++ {
		if len(rest) < HeaderSize {
			return nil, errors.New("an item is truncated")
		}
		_, _, length := Header([HeaderSize]byte(rest))
		if HeaderSize+padded(length) > int64(len(rest)) {
			return nil, errors.New("an item is longer than its enclosing structure")
		}
		rest = rest[HeaderSize+padded(length):]
	}
	if *left -= count; *left < 0 || depth == 0 && count > 0 {
		return nil, fmt.Errorf("it has more than %d items or %d levels", MaxItems, MaxDepth)
	}
	items := make([]Item, count)
	for n := range items {
		tag, kind, length := Header([HeaderSize]byte(b))
		items[n] = Item{Tag: tag, Type: kind}
		if err := items[n].decodeValue(slices.Clip(b[HeaderSize:][:length]), depth, left); err != nil {
			return nil, err
		}
		b = b[HeaderSize+padded(length):]
	}
	return items, nil
}

func (i *Item) decodeValue(value []byte, depth int, left *int) (err error) {
	switch {
	case i.Type < Structure || i.Type > Interval:
		return fmt.Errorf("%v has an unknown type", *i)
	case i.Type == Structure:
		i.Items, err = decode(value, depth-1, left)
	case i.Type == TextString && !utf8.Valid(value):
		return fmt.Errorf("%v is not UTF-8", *i)
	case fixedSizes[i.Type] == 0:
		i.Bytes = value
	case len(value) != fixedSizes[i.Type]:
		return fmt.Errorf("%v has the wrong length for its type", *i)
	case i.Type == Integer:
		i.Number = int64(int32(binary.BigEndian.Uint32(value)))
	case len(value) == 4:
		i.Number = int64(binary.BigEndian.Uint32(value))
	default:
		i.Number = int64(binary.BigEndian.Uint64(value))
	}
	return err
}
