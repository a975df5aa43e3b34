package mac

import (
	"crypto/fips140"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"testing"
)

func TestSameAsTheStandardLibraryAtEveryLength(t *testing.T) {
	var keys [sha256.BlockSize + 2]byte
	var messages [maxShort + 2]byte
	rand.Read(keys[:])
	rand.Read(messages[:])
	for k := range len(keys) + 1 {
		for m := range len(messages) + 1 {
			h := hmac.New(sha256.New, keys[:k])
			h.Write(messages[:m])
			key := keys
			sum := (*[sha256.Size]byte)(key[:]) // over its own key
			if Sum(sum, key[:k], messages[:m/3], nil, messages[m/3:m]); !hmac.Equal(sum[:], h.Sum(nil)) {
				t.Fatalf("it differs for a key of %d bytes and a message of %d", k, m)
			}
		}
	}
}

func TestShortMessagesStayOnTheStack(t *testing.T) {
	if n := testing.AllocsPerRun(10, func() {
		var sum, key [sha256.Size]byte
		Sum(&sum, key[:], make([]byte, maxShort))
	}); n > 0 && !fips140.Enabled() {
		t.Errorf("%v allocations", n)
	}
}
