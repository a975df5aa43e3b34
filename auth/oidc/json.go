package oidc

import (
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
)

// maxDepth bounds how deep JSON may nest. A Kubernetes token needs 3.
const maxDepth = 16

var errJSON = errors.New("oidc: invalid or ambiguous JSON object")

// parseObject decodes one JSON object (RFC 8259). It refuses input on which JSON parsers disagree: a duplicate name,
// invalid UTF-8, or data after the object. Names keep their case, and numbers keep their text as a json.Number.
func parseObject(data []byte) (map[string]any, error) {
	var object map[string]any
	if err := jsonv2.Unmarshal(data, &object, valueOptions); err != nil {
		return nil, fmt.Errorf("invalid JSON: %w", err)
	}
	if object == nil {
		return nil, errJSON
	}
	return object, nil
}

// valueOptions enforces maxDepth and keeps the text of numbers. It leaves all other values to the library.
var valueOptions = jsonv2.WithUnmarshalers(jsonv2.UnmarshalFromFunc(func(d *jsontext.Decoder, value *any) error {
	switch kind := d.PeekKind(); {
	case kind == '0':
		number, err := d.ReadValue()
		*value = json.Number(number)
		return err
	case (kind == '{' || kind == '[') && d.StackDepth() >= maxDepth:
		return errJSON
	}
	return errors.ErrUnsupported
}))
