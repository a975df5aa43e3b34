package secrets

import (
	"encoding/json"
	"encoding/json/jsontext"
	"reflect"
	"testing"
)

// mergePatch is the algorithm of RFC 7396, on decoded values.
func mergePatch(target, patch any) any {
	changes, isObject := patch.(map[string]any)
	if !isObject {
		return patch
	}
	result, isObject := target.(map[string]any)
	if !isObject {
		result = map[string]any{}
	}
	for name, change := range changes {
		if change == nil {
			delete(result, name)
		} else {
			result[name] = mergePatch(result[name], change)
		}
	}
	return result
}

func FuzzPatch(f *testing.F) {
	f.Add(`{"a":"b","e":null}`, `{"a":{"b":{"c":null}}}`)
	f.Add(` { "\u0061" : [1] , "b" : {"c":1} } `, "\n{\"a\": null, \"b\": {\"c\": null, \"d\": [null]}}")
	f.Add(`{"a":{"b":1}}`, `{"a":"text","":{}}`)
	f.Fuzz(func(t *testing.T, target, patch string) {
		var decoded [2]map[string]any
		for i, text := range []string{target, patch} {
			if !jsontext.Value(text).IsValid() || json.Unmarshal([]byte(text), &decoded[i]) != nil ||
				decoded[i] == nil {
				return
			}
		}
		out := appendPatched(nil, []byte(target), []byte(patch))
		var got any
		if err := json.Unmarshal(out, &got); err != nil ||
			!reflect.DeepEqual(got, mergePatch(decoded[0], decoded[1])) ||
			!jsontext.Value(out).IsValid() || len(out) > len(target)+len(patch) {
			t.Errorf("%s (%v)", out, err)
		}
		if subkeys := AppendSubkeys(nil, out, 0); !json.Valid(subkeys) {
			t.Errorf("subkeys: %s", subkeys)
		}
	})
}
