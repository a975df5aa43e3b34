package rest

import (
	_ "embed"
	"encoding/json"
)

//go:generate go run ./generate

//go:embed descriptions.json
var descriptionsJSON []byte

// descriptions returns the texts of the OpenAPI document, keyed by "Type", "Type.Field" or "code CODE".
func descriptions() (all map[string]string) {
	if err := json.Unmarshal(descriptionsJSON, &all); err != nil {
		panic(err) // The file is generated, and a test compares it with the generator's output.
	}
	return all
}
