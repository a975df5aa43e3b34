package catalog

import (
	"encoding/hex"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
)

func TestKeptTokensFormat(t *testing.T) {
	w, err := KeepTokens(fsm.New(fsm.Options{}).View(), 1000, 7)
	if err != nil || w.ID != "tokens" || hex.EncodeToString(w.Body) != "821903e807" {
		t.Fatalf("%+v, %v", w, err)
	}
	for body, want := range map[string]uint64{string(w.Body): 7, "": 1000, "\x81\x19\x03\xe8": 1000} {
		var e TokenEpochs
		if e.Add(keptTokensRef, fsm.Record{Body: []byte(body)}); e.Oldest(1000) != want {
			t.Errorf("%x: got %d, want %d", body, e.Oldest(1000), want)
		}
	}
}
