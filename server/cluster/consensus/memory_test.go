package consensus

import (
	"bytes"
	"testing"

	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

// FuzzMemory decodes arbitrary bytes as the recall messages that nodes exchange, and as the data that nodes store about
// them.
func FuzzMemory(f *testing.F) {
	f.Add([]byte{})
	f.Add(rpc.Encode(progressReport{Starts: 2, Mark: 3, Applied: 4, Last: 5}))
	f.Add(rpc.Encode(progressAnswer{Forgot: true, Starts: 7}))
	f.Add(rpc.Encode(progressRecord{Schema: 1, Starts: 2, Others: []peerProgress{{ID: "a", Starts: 3}}}))
	f.Fuzz(func(t *testing.T, b []byte) {
		again[progressReport](t, b)
		again[progressAnswer](t, b)
		if m, err := decodeProgress(b); err == nil && m.Schema != 1 {
			t.Fatalf("a memory of another schema: %+v", m)
		}
	})
}

func again[T any](t *testing.T, b []byte) {
	v, err := rpc.Decode[T](b)
	if err != nil {
		return
	}
	first := rpc.Encode(v)
	if w, err := rpc.Decode[T](first); err != nil || !bytes.Equal(first, rpc.Encode(w)) {
		t.Fatalf("%T: %x decodes, but not what it is encoded to: %v", v, b, err)
	}
}
