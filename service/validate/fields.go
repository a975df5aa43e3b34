package validate

import (
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Field describes one field of a message, as declared by its tag. A Field is immutable.
type Field struct {
	Index     []int  // index path for reflect.Value.FieldByIndex
	WireName  string // name in requests, such as KeyId
	Name      string // name in error messages, such as keyId
	ShapeName string // name of the field's shape
	Shape     *Shape // nil allows any value
	Each      *Shape // shape of a list's elements; nil allows any value
	Required  bool
	NonEmpty  bool    // an empty list is checked against the shape, and does not count as omitted
	Audited   bool    // the field appears in the service's audit record
	CheckLast bool    // the field is checked after the others
	Members   []Field // fields of a struct, or of each struct in a list
}

// FieldsOf returns the fields of message type t, in the order in which they are checked. It parses their tags, which
// have the form `is:"[OPTION,...][SHAPE]"`. An embedded struct, or a struct tagged "inline", is replaced
// by its own fields. wireName returns the name of a field in requests.
//
// FieldsOf panics if a tag names an unknown shape. isCustomShape, if not nil, reports the additional shapes that the
// caller checks itself.
func FieldsOf(t reflect.Type, wireName func(*reflect.StructField) string, isCustomShape func(shape string) bool) (
	all []Field) {
	for i := range t.NumField() {
		f := t.Field(i)
		if !f.IsExported() && !f.Anonymous {
			continue
		}
		is := f.Tag.Get("is")
		if f.Anonymous || is == "inline" {
			for _, m := range FieldsOf(f.Type, wireName, isCustomShape) {
				m.Index = append([]int{i}, m.Index...)
				all = append(all, m)
			}
			continue
		}
		m := Field{Index: []int{i}, WireName: wireName(&f)}
		first, n := utf8.DecodeRuneInString(m.WireName)
		m.Name = string(unicode.ToLower(first)) + m.WireName[n:]
		for word := range strings.SplitSeq(is, ",") {
			switch word {
			case "required":
				m.Required = true
			case "nonempty":
				m.NonEmpty = true
			case "noted":
				m.Audited = true
			case "later":
				m.CheckLast = true
			default:
				m.ShapeName = word
			}
		}
		if m.Shape = shapes[m.ShapeName]; m.Shape != nil && m.Shape.Each != "" {
			m.Each = Named(m.Shape.Each)
		} else if m.Shape == nil && m.ShapeName != "" && (isCustomShape == nil || !isCustomShape(m.ShapeName)) {
			panic("validate: " + t.String() + "." + f.Name + " is no " + m.ShapeName)
		}
		of, list := f.Type, false
		for of.Kind() == reflect.Pointer || of.Kind() == reflect.Slice && of.Elem().Kind() != reflect.Uint8 {
			list = list || of.Kind() == reflect.Slice
			of = of.Elem()
		}
		switch words := enumerations[of]; {
		case words != nil && list && m.Each == nil:
			m.Each = words
		case words != nil && !list && m.Shape == nil:
			m.Shape = words
		case of.Kind() == reflect.Struct:
			m.Members = FieldsOf(of, wireName, isCustomShape)
			if list && m.Shape == nil {
				m.Shape = structListShape
			}
		}
		all = append(all, m)
	}
	slices.SortStableFunc(all, func(a, b Field) int {
		switch {
		case a.CheckLast == b.CheckLast:
			return 0
		case b.CheckLast:
			return -1
		}
		return 1
	})
	return all
}

// Omitted reports whether the field is optional and its value v counts as not given. That includes empty lists and
// maps, which generated clients send for the fields that their caller did not set.
func (m *Field) Omitted(v reflect.Value) bool {
	if m.Required || v.IsZero() {
		return !m.Required
	}
	collection := v.Kind() == reflect.Map || v.Kind() == reflect.Slice && v.Type().Elem().Kind() != reflect.Uint8
	return collection && v.Len() == 0 && !m.NonEmpty
}

// Check checks v, the value of field m in a request. It returns an error for the first violation, or nil if v is
// valid. The error names the field, preceded by prefix, but does not show the value. An empty value counts as not
// given.
func (m *Field) Check(prefix string, v reflect.Value) error {
	if m.Omitted(v) {
		return nil
	}
	empty := v.IsZero()
	if v.Kind() == reflect.Pointer && !empty {
		v = v.Elem()
	}
	switch v.Kind() {
	case reflect.String:
		if err := m.Shape.CheckText(prefix+m.Name, v.String()); err != nil {
			return err
		}
	case reflect.Int:
		if err := m.Shape.CheckNumber(prefix+m.Name, int(v.Int())); err != nil {
			return err
		}
	case reflect.Slice, reflect.Map:
		empty = v.Len() == 0
		if err := m.Shape.CheckLength(prefix+m.Name, v.Len()); err != nil {
			return err
		}
		for i := 0; m.Each != nil && i < v.Len(); i++ {
			if err := m.Each.CheckText(prefix+m.Name, v.Index(i).String()); err != nil {
				return err
			}
		}
	case reflect.Struct:
		for i := range m.Members {
			if err := m.Members[i].Check(prefix+m.Name+".", v.FieldByIndex(m.Members[i].Index)); err != nil {
				return err
			}
		}
	}
	if empty && m.Required {
		return Refusal(prefix+m.Name, "not be null")
	}
	return nil
}

// CheckFields checks the fields of the struct v. The function sent reports whether an empty string field was present in
// the request. If that function is nil, empty strings count as absent. Pointers, blobs, lists and maps are absent if
// they are nil.
func (f *Findings) CheckFields(prefix string, v reflect.Value, members []Field, sent func(*Field) bool) {
	for i := range members {
		m := &members[i]
		field := v.FieldByIndex(m.Index)
		if field.Kind() == reflect.Pointer && !field.IsNil() {
			field = field.Elem()
		} else if field.IsZero() && (field.Kind() != reflect.String || sent == nil || !sent(m)) {
			if m.Required {
				f.AddMissing(prefix + m.Name)
			}
			continue
		}
		f.checkValue(prefix+m.Name, field, m)
	}
}

// checkValue checks a value that is present in the request.
func (f *Findings) checkValue(at string, v reflect.Value, m *Field) {
	switch v.Kind() {
	case reflect.String:
		f.CheckText(at, v.String(), m.Shape)
	case reflect.Int:
		f.CheckNumber(at, int(v.Int()), m.Shape)
	case reflect.Struct:
		if m.Members != nil {
			f.CheckFields(at+".", v, m.Members, nil)
		}
	case reflect.Slice:
		if !f.CheckLength(at, v.Len(), m.Shape) {
			return
		}
		for i := 0; i < v.Len() && m.Members != nil && !f.Full(); i++ {
			f.CheckFields(at+"."+strconv.Itoa(i+1)+".member.", v.Index(i), m.Members, nil)
		}
		for i := 0; i < v.Len() && m.Each != nil; i++ {
			if !f.checkElement(at, v.Index(i).String(), m.Each) {
				return
			}
		}
	}
}
