// Package jsoncheck says why a text is not strict JSON. Its errors name a line and quote nothing, because the text may
// be a secret. They are meant to follow the name of the text.
package jsoncheck

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"
)

// UTF8 returns an error that names the first line which is not UTF-8.
func UTF8(b []byte) error {
	number := 0
	for line := range bytes.Lines(b) {
		if number++; !utf8.Valid(line) {
			return fmt.Errorf("is not UTF-8 at line %d, but perhaps Latin-1 or Windows-1252: save it as UTF-8", number)
		}
	}
	return nil
}

// Object says why a text is not one strict JSON object.
func Object(b []byte) error {
	if v := jsontext.Value(b); v.Kind() == '{' && v.IsValid() {
		return nil
	}
	if bytes.HasPrefix(b, []byte("\uFEFF")) || bytes.IndexByte(b, 0) >= 0 {
		return errors.New("has a byte-order mark, or is UTF-16 or binary: save it as plain UTF-8")
	}
	if err := UTF8(b); err != nil {
		return err
	}
	const example = `write an object such as {"password":"..."}`
	d := jsontext.NewDecoder(bytes.NewBuffer(b)) // The decoder reads a bytes.Buffer in place, and so leaves no copy.
	_, err := d.ReadValue()
	at := len(b) - len(bytes.TrimLeft(b[d.InputOffset():], " \t\r\n"))
	if e, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		at = min(int(e.ByteOffset), len(b))
	}
	line := 1 + bytes.Count(b[:at], []byte("\n"))
	switch {
	case err == nil && at == len(b):
		return errors.New("is JSON, but not an object; " + example)
	case errors.Is(err, jsontext.ErrDuplicateName):
		return fmt.Errorf("has a duplicate name in one object, at line %d", line)
	case err != nil && strings.Contains(err.Error(), "surrogate pair"):
		return fmt.Errorf(`has a \u escape for an incomplete character, at line %d`, line)
	}
	return fmt.Errorf("is not JSON, at line %d; %s", line, example)
}
