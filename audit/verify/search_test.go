package verify

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/audit/index"
)

// A search finds exactly the lines that verification accepts as records, so no line can mean one thing to the search
// and another to the verifier.
func TestSearchAgrees(t *testing.T) {
	const context = `"userIdentity":{"type":"AssumedRole","arn":"a","sessionContext":{"sessionIssuer":{"arn":"r"}}},"requestParameters":{"n":1},"resources":[{"ARN":"k"}]`
	good := newTrail("n1").write("Encrypt", "AwsApiCall", "kms.amazonaws.com", ","+context).lines[0]
	for name, c := range map[string]struct {
		old, new string
		record   bool
	}{
		"as it is":                      {"", "", true},
		"a name twice":                  {`"eventName"`, `"eventName":"Decrypt","eventName"`, false},
		"a name twice, of another type": {`"eventName"`, `"eventName":null,"eventName"`, false},
		"a name twice that is not read": {`"requestParameters"`, `"requestParameters":{"n":2},"requestParameters"`, false},
		"a caller's name twice":         {`"arn":"a"`, `"arn":"b","arn":"a"`, false},
		"an issuer's name twice":        {`"arn":"r"`, `"arn":"q","arn":"r"`, false},
		"a resource's name twice":       {`"ARN":"k"`, `"ARN":"l","ARN":"k"`, false},
		// Keys that are not valid UTF-8 may become equal.
		"a parameter twice":        {`"n":1`, `"n":1,"n":2`, true},
		"an escape in a name":      {`"eventName"`, `"event\u004eame":"Decrypt","eventName"`, false},
		"an escape in a parameter": {`"n":1`, `"\u006e":1`, true},
		"an escape in a text":      {`"Encrypt"`, `"\u0045ncrypt"`, true},
		"an unknown escape":        {`"Encrypt"`, `"\Encrypt"`, false},
		"an object for a text":     {`"Encrypt"`, `{"eventName":{"a":[{}]}}`, true},
		"a large number":           {`"n":1`, `"n":-1.5e999`, true},
		"a number with a zero":     {`"n":1`, `"n":01`, false},
		"deep":                     {`"n":1`, `"n":` + strings.Repeat("[", 50) + strings.Repeat("]", 50), true},
		"too deep":                 {`"n":1`, `"n":` + strings.Repeat("[", 100_000) + strings.Repeat("]", 100_000), false},
		"not UTF-8":                {"Encrypt", "Encrypt\xff", false},
		"a control character":      {"Encrypt", "Encrypt\t", false},
		"a blank":                  {`"n":1`, `"n": 1`, false},
		"cut at its beginning":     {`{"eventVersion"`, `"eventVersion"`, false},
		"cut within":               {`"n":1}`, `"n":1`, false},
	} {
		t.Run(name, func(t *testing.T) {
			line := tamper(good, c.old, c.new) + "\n"
			verified := len(check(t, Options{}, line).Faults()) == 0
			path := filepath.Join(t.TempDir(), "audit.jsonl")
			if err := os.WriteFile(path, []byte(line), 0o600); err != nil {
				t.Fatal(err)
			}
			x := index.Open(index.Options{Path: path})
			defer x.Close()
			page, err := x.Search(t.Context(), index.Query{All: true})
			if err != nil {
				t.Fatal(err)
			}
			if found := len(page.Hits) == 1; found != c.record || verified != c.record {
				t.Errorf("found: %v, verified: %v; want %v of %.500s", found, verified, c.record, line)
			}
		})
	}
}
