package oidc

import (
	"context"
	"reflect"
	"testing"

	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
)

func TestSessionTags(t *testing.T) {
	w := newWorld(t, oidctest.New(t))
	type object = map[string]any
	for name, test := range map[string]struct {
		claims map[string]any
		want   *SessionTags
	}{
		"none": {object{"https://aws.amazon.com/source_identity": "a"}, nil},
		"nested": {object{tagsClaim: object{"principal_tags": object{"Team": []string{"blue"}, "a/b": "c"}, "transitive_tag_keys": []string{"Team"}}},
			&SessionTags{Tags: map[string]string{"Team": "blue", "a/b": "c"}, Transitive: []string{"Team"}}},
		"flattened": {object{tagsClaim + "/principal_tags/Team": "blue", tagsClaim + "/transitive_tag_keys": []string{"Team"}},
			&SessionTags{Tags: map[string]string{"Team": "blue"}, Transitive: []string{"Team"}}},
		"two values": {object{tagsClaim: object{"principal_tags": object{"b": []string{"1", "2"}, "a": 7, "c": "d", "absent": nil}}},
			&SessionTags{Tags: map[string]string{"c": "d"}, Malformed: principalTags + "a"}},
		"keys that are none": {object{tagsClaim: object{"transitive_tag_keys": 1}}, &SessionTags{Tags: map[string]string{}, Malformed: transitiveKeys}},
	} {
		claims := validClaims()
		for k, v := range test.claims {
			claims[k] = v
		}
		c, err := w.verifier.Verify(context.Background(), w.provider, w.Token(claims))
		if err != nil || !reflect.DeepEqual(c.Tags, test.want) {
			t.Errorf("%s: %+v, %v", name, c.Tags, err)
		}
	}
}
