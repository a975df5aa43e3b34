package provider

import (
	"encoding/hex"
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/lockstep-kms/lockstep/seal"
)

// golden holds a key file, the configuration of a cluster that the file unseals, and a record of that cluster (kind 3,
// id "id", revision 1).
type golden struct{ File, Config, Record, Plaintext string }

// Data stored with a key file must stay readable forever. This pins the file's format, the data that it encrypts, and
// its entry in the configuration.
func TestGoldenKeyFile(t *testing.T) {
	raw, err := os.ReadFile("testdata/file.json")
	if err != nil {
		t.Fatal(err)
	}
	var g golden
	if err := json.Unmarshal(raw, &g); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "unseal.key")
	if err := os.WriteFile(path, []byte(g.File), 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := seal.DecodeConfig(unhex(t, g.Config))
	if err != nil || len(c.Wrappers) != 1 {
		t.Fatal(len(c.Wrappers), err)
	}
	b, err := Open(t.Context(), newKeyFile(path), c, c.Wrappers[0], true)
	if err != nil {
		t.Fatal(err)
	}
	defer b.Wipe()
	if got, err := b.Open(3, "id", 1, unhex(t, g.Record)); err != nil || string(got) != g.Plaintext {
		t.Errorf("%q, %v", got, err)
	}
}

func unhex(t *testing.T, s string) []byte {
	t.Helper()
	b, err := hex.DecodeString(s)
	if err != nil {
		t.Fatal(err)
	}
	return b
}
