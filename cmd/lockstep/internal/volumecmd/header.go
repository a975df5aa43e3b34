package volumecmd

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
)

const (
	tokenType    = "lockstep"
	tokenVersion = 1
	// labelPrefix precedes the volume's name in the LUKS2 label. udev links /dev/disk/by-label/LABEL to the device.
	labelPrefix = "lockstep-"
	maxSlots    = 32 // LUKS2's limit on key slots, and also on tokens
)

// token is a LUKS2 token that holds an encrypted data key. The data key's 32 bytes are the passphrase of its key slot.
type token struct {
	Type     string   `json:"type"`
	Keyslots []string `json:"keyslots"` // kept up to date by cryptsetup

	Version int    `json:"version"`
	KeyID   string `json:"key_id"` // the key's ARN, because an alias may be moved
	// Volume is the UUID that the header had when the token was created. It is part of the encryption context, so it
	// stays the same if the header's UUID is changed later.
	Volume     string `json:"volume"`
	Ciphertext []byte `json:"ciphertext"`
	Planned    string `json:"planned_keyslot,omitempty"` // the slot that rotate or bind was about to add

	id string // the token's id in the header
}

func (t *token) encryptionContext() map[string]string {
	return map[string]string{"lockstep:purpose": "volume", "lockstep:volume": t.Volume}
}

// header holds the parts of a LUKS2 header that this package needs.
type header struct {
	uuid, name string
	slots      []string
	tokens     []*token // only Lockstep's tokens
	allTokens  int      // the number of tokens of any type
	tokenErr   error    // set if a Lockstep token could not be parsed
}

// parseMetadata reads the JSON area of a header.
func parseMetadata(metadata []byte) (*header, error) {
	var area struct{ Keyslots, Tokens map[string]json.RawMessage }
	if err := json.Unmarshal(metadata, &area); err != nil || len(area.Tokens) > maxSlots {
		return nil, errors.New("the device's LUKS2 metadata cannot be read")
	}
	h := &header{slots: slices.Sorted(maps.Keys(area.Keyslots)), allTokens: len(area.Tokens)}
	for _, id := range slices.Sorted(maps.Keys(area.Tokens)) {
		t := &token{id: id}
		err := json.Unmarshal(area.Tokens[id], t) // Unmarshal fills Type even if other fields have the wrong type.
		switch {
		case t.Type != tokenType:
			continue
		case t.Version > tokenVersion:
			h.tokenErr = fmt.Errorf("LUKS2 header token %s was written by a newer release of lockstep: run this "+
				"command with that release", id)
		case err != nil || t.Version != tokenVersion || t.KeyID == "" || t.Volume == "" || len(t.Ciphertext) == 0:
			h.tokenErr = fmt.Errorf("LUKS2 header token %s is damaged", id)
		default:
			h.tokens = append(h.tokens, t)
		}
	}
	return h, nil
}

func (h *header) freeSlot() (string, bool) {
	for n := range maxSlots {
		if slot := strconv.Itoa(n); !slices.Contains(h.slots, slot) {
			return slot, true
		}
	}
	return "", false
}
