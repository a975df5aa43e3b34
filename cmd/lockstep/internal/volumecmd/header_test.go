package volumecmd

import (
	_ "embed"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
)

//go:embed testdata/metadata-v1.json
var metadataV1 string

func TestTokenVersion1(t *testing.T) {
	want := &token{Type: "lockstep", Keyslots: []string{"2"}, Version: 1, Ciphertext: []byte{1, 2, 3}, Planned: "3", id: "1",
		KeyID: "arn:aws:kms:us-east-1:111122223333:key/0b2c6c1e-4f57-4f0e-9d3a-3e1d6b0a7c55", Volume: "5d1f6f0e-8a53-4c0b-b1a7-2f6f0c9e4d11"}
	if h, err := parseMetadata([]byte(metadataV1)); err != nil || !reflect.DeepEqual(h.tokens, []*token{want}) {
		t.Errorf("%+v, %v", h, err)
	}
	if !maps.Equal(want.encryptionContext(),
		map[string]string{"lockstep:purpose": "volume", "lockstep:volume": want.Volume}) {
		t.Errorf("existing volumes do not open with the context %v", want.encryptionContext())
	}
	for _, tt := range [][3]string{{`"version": 1`, `"version": 2`, "newer release"}, {"AQID", "?", "damaged"}} {
		if h, err := parseMetadata([]byte(strings.Replace(metadataV1, tt[0], tt[1], 1))); err != nil ||
			len(h.tokens) > 0 || !strings.Contains(h.tokenErr.Error(), tt[2]) {
			t.Errorf("with %s: %v", tt[1], err)
		}
	}
}

func FuzzMetadata(f *testing.F) {
	f.Add([]byte(metadataV1))
	f.Fuzz(func(t *testing.T, metadata []byte) {
		if h, err := parseMetadata(metadata); err == nil && slices.ContainsFunc(h.tokens, func(t *token) bool { return t.Type != tokenType }) {
			t.Error("a rotation would remove another tool's token")
		}
	})
}
