package kms

import (
	"encoding/json"
)

// PolicyDocument is the text of a policy document, exactly as its author wrote it. A JSON request may send it either as
// a string or as an object.
type PolicyDocument string

// UnmarshalJSON accepts a JSON string or a JSON object.
func (d *PolicyDocument) UnmarshalJSON(raw []byte) error {
	if len(raw) > 0 && raw[0] == '"' {
		return json.Unmarshal(raw, (*string)(d))
	}
	if string(raw) != "null" {
		*d = PolicyDocument(raw)
	}
	return nil
}
