package rest

import (
	"bytes"
	"encoding/json/v2"
	"runtime"
	"slices"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// The result is the only copy of a secret that encode makes, so wiping it is enough.
func TestEncodeMakesOneCopy(t *testing.T) {
	const arn = "arn:aws:kms:us-east-1:000000000000:key/0b2c6c1e-4f57-4f0e-9d3a-3e1d6b0a7c55"
	large := bytes.Repeat([]byte{0xa5}, kms.MaxPlaintext)
	item := kms.BatchResult{Plaintext: large[:4096], KeyID: arn, KeyVersion: 3}
	dataKey := kms.BatchResult{Plaintext: large[:32], CiphertextBlob: large[:120], KeyID: arn, KeyVersion: 3}
	for name, answer := range map[string]any{
		"usual":  &kms.DecryptAnswer{Plaintext: large[:32<<10], KeyID: arn},
		"large":  &kms.DecryptAnswer{Plaintext: large, KeyID: arn},
		"secret": &kms.GetSecretAnswer{Value: large},
		"batch":  &kms.BatchAnswer{Results: slices.Repeat([]kms.BatchResult{item}, 100)},
		"keys":   &kms.BatchAnswer{Results: slices.Repeat([]kms.BatchResult{dataKey}, 500)},
	} {
		want, err := json.Marshal(answer)
		if err != nil {
			t.Fatal(err)
		}

		room := new(responseBuf)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		got, err := encode(room[:0], &gate.Result{Answer: answer})
		runtime.ReadMemStats(&after)
		if err != nil || !bytes.Equal(got, want) {
			t.Fatalf("%s: got %.80s, %v", name, got, err)
		}

		elsewhere := int(after.TotalAlloc - before.TotalAlloc)
		if &got[0] != &room[0] {
			elsewhere -= cap(got)
			if *room != (responseBuf{}) {
				t.Errorf("%s: the pool's buffer keeps a part of the response", name)
			}
		}
		if elsewhere > len(want)/2 {
			t.Errorf("%s: %d bytes were allocated beside the response of %d", name, elsewhere, len(want))
		}
	}
}
