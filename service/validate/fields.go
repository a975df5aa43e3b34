package validate

import (
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Member is one member of a message, as its tag says. Immutable.
type Field struct {
	Index    []int  // of the field
	Sent     string // its name in a request: KeyId
	Name     string // its name in a refusal: keyId
	Is       string // the name of its shape
	Shape    *Shape // nil: any
	Each     *Shape // of the members of a list; nil: any
	Required bool
	Noted    bool    // the service's audit record shows it
	Later    bool    // it is checked after the others
	Members  []Field // of a structure, or of each in a list of them
}

// MembersOf reads the tags of a type of message, `is:"[required,][noted,][later,][SHAPE]"`, in the order in which its members are
// checked. An embedded structure, or one tagged "inline", is no member itself. spelled names a member as requests do. A shape
// that is not in the table is for the caller to judge, who knows it; else it is a mistake, on which MembersOf panics.
func MembersOf(t reflect.Type, spelled func(*reflect.StructField) string, knows func(shape string) bool) (all []Field) {
	for i := range t.NumField() {
		f := t.Field(i)
		if !f.IsExported() && !f.Anonymous {
			continue
		}
		is := f.Tag.Get("is")
		if f.Anonymous || is == "inline" {
			for _, m := range MembersOf(f.Type, spelled, knows) {
				m.Index = append([]int{i}, m.Index...)
				all = append(all, m)
			}
			continue
		}
		m := Field{Index: []int{i}, Sent: spelled(&f)}
		first, n := utf8.DecodeRuneInString(m.Sent)
		m.Name = string(unicode.ToLower(first)) + m.Sent[n:]
		for word := range strings.SplitSeq(is, ",") {
			switch word {
			case "required":
				m.Required = true
			case "noted":
				m.Noted = true
			case "later":
				m.Later = true
			default:
				m.Is = word
			}
		}
		if m.Shape = shapes[m.Is]; m.Shape != nil && m.Shape.Each != "" {
			m.Each = Named(m.Shape.Each)
		} else if m.Shape == nil && m.Is != "" && (knows == nil || !knows(m.Is)) {
			panic("check: " + t.String() + "." + f.Name + " is no " + m.Is)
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
			m.Members = MembersOf(of, spelled, knows)
			if list && m.Shape == nil {
				m.Shape = structures
			}
		}
		all = append(all, m)
	}
	slices.SortStableFunc(all, func(a, b Field) int {
		switch {
		case a.Later == b.Later:
			return 0
		case b.Later:
			return -1
		}
		return 1
	})
	return all
}

// Refuse returns the first thing that is wrong with a value of a message of the service, without showing it, and nil when nothing is.
// What is empty was not given. prefix comes before the member's name.
func (m *Field) Refuse(prefix string, v reflect.Value) error {
	if v.IsZero() && !m.Required {
		return nil
	}
	empty := v.IsZero()
	if v.Kind() == reflect.Pointer && !empty {
		v = v.Elem()
	}
	switch v.Kind() {
	case reflect.String:
		if err := m.Shape.Refuse(prefix+m.Name, v.String()); err != nil {
			return err
		}
	case reflect.Int:
		if err := m.Shape.Number(prefix+m.Name, int(v.Int())); err != nil {
			return err
		}
	case reflect.Slice, reflect.Map:
		empty = v.Len() == 0
		if err := m.Shape.Length(prefix+m.Name, v.Len()); err != nil {
			return err
		}
		for i := 0; m.Each != nil && i < v.Len(); i++ {
			if err := m.Each.Refuse(prefix+m.Name, v.Index(i).String()); err != nil {
				return err
			}
		}
	case reflect.Struct:
		for i := range m.Members {
			if err := m.Members[i].Refuse(prefix+m.Name+".", v.FieldByIndex(m.Members[i].Index)); err != nil {
				return err
			}
		}
	}
	if empty && m.Required {
		return Refusal(prefix+m.Name, "not be null")
	}
	return nil
}

// Members checks the members of a structure. sent reports whether one was sent whose text is empty; nil: none was. Of pointers,
// blobs, lists and maps nil says that.
func (f *Findings) Members(prefix string, v reflect.Value, members []Field, sent func(*Field) bool) {
	for i := range members {
		m := &members[i]
		field := v.FieldByIndex(m.Index)
		if field.Kind() == reflect.Pointer && !field.IsNil() {
			field = field.Elem()
		} else if field.IsZero() && (field.Kind() != reflect.String || sent == nil || !sent(m)) {
			if m.Required {
				f.Missing(prefix + m.Name)
			}
			continue
		}
		f.value(prefix+m.Name, field, m)
	}
}

// value checks one value that is there.
func (f *Findings) value(at string, v reflect.Value, m *Field) {
	switch v.Kind() {
	case reflect.String:
		f.Text(at, v.String(), m.Shape)
	case reflect.Int:
		f.Number(at, int(v.Int()), m.Shape)
	case reflect.Struct:
		if m.Members != nil {
			f.Members(at+".", v, m.Members, nil)
		}
	case reflect.Slice:
		if !f.Length(at, v.Len(), m.Shape) {
			return
		}
		for i := 0; i < v.Len() && m.Members != nil && !f.Full(); i++ {
			f.Members(at+"."+strconv.Itoa(i+1)+".member.", v.Index(i), m.Members, nil)
		}
		for i := 0; i < v.Len() && m.Each != nil; i++ {
			if !f.each(at, v.Index(i).String(), m.Each) {
				return
			}
		}
	}
}
