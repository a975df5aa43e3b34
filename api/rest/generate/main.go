// Command generate writes the descriptions of the OpenAPI document from the comments on the messages:
//
//	go generate ./api/rest
package main

import (
	"encoding/json"
	"log"
	"os"
)

// descriptions returns the content of api/rest/descriptions.json.
func descriptions() ([]byte, error) {
	all, err := comments()
	if err != nil {
		return nil, err
	}
	text, err := json.MarshalIndent(all, "", "  ")
	return append(text, '\n'), err
}

func main() {
	text, err := descriptions()
	if err == nil {
		err = os.WriteFile("descriptions.json", text, 0o644)
	}
	if err != nil {
		log.Fatal(err)
	}
}
