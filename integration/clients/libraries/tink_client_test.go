package libraries

import (
	"bytes"
	"encoding/hex"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/tink-crypto/tink-go/v2/aead"
	"github.com/tink-crypto/tink-go/v2/tink"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
	"github.com/lockstep-kms/lockstep/integration/clients/launch"
)

// Tink's AWS KMS integration and the Go client's AEAD each decrypt what the other has encrypted.
func TestTinkAndTheGoClient(t *testing.T) {
	c, dir := cluster.Get(t), t.TempDir()
	if err := launch.Build(t.Context(), dir, "integration/testdata/aead"); err != nil {
		t.Fatal(err)
	}
	arn := newKey(t, c, "", "")
	ours := func(operation, mode string, input, data []byte) []byte {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), filepath.Join(dir, "aead"), operation, mode, arn,
			hex.EncodeToString(data))
		cmd.Env = []string{"LOCKSTEP_ADDR=" + c.URL, "LOCKSTEP_ACCESS_KEY_ID=" + c.AccessKeyID,
			"LOCKSTEP_SECRET_ACCESS_KEY=" + c.SecretAccessKey}
		cmd.Stdin, cmd.Stderr = bytes.NewReader(input), t.Output()
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("%s, %s, associated data %q: %v", operation, mode, data, err)
		}
		return out
	}

	direct := tinkAEAD(t, c, 0, arn)
	for mode, theirs := range map[string]tink.AEAD{
		"direct":   direct,
		"envelope": aead.NewKMSEnvelopeAEAD2(aead.AES256GCMKeyTemplate(), direct),
	} {
		text := bytes.Repeat([]byte("x"), map[string]int{"direct": 4096, "envelope": 10 << 20}[mode])
		for _, data := range [][]byte{nil, []byte("order 17"), {0, 0xab, 0xff}} {
			got, err := theirs.Decrypt(ours("encrypt", mode, text, data), data)
			if err != nil || !bytes.Equal(got, text) {
				t.Errorf("%s, associated data %q: Tink cannot decrypt: %v", mode, data, err)
			}
			sealed, err := theirs.Encrypt(text, data)
			if err != nil || !bytes.Equal(ours("decrypt", mode, sealed, data), text) {
				t.Errorf("%s, associated data %q: the client cannot decrypt: %v", mode, data, err)
			}
		}
	}
}
