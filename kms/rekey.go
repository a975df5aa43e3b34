package kms

// Rekey records a pending set of key shares. It has no effect until the rekey is finished.
type Rekey struct {
	Schema     uint8  `cbor:"0,keyasint"` // always 1
	ID         string `cbor:"1,keyasint"`
	Created    int64  `cbor:"2,keyasint,omitempty"` // Unix milliseconds, by the Raft log's clock
	Config     []byte `cbor:"3,keyasint,omitempty"` // the next seal configuration, exactly as it will be written
	SharesOnly bool   `cbor:"4,keyasint,omitempty"` // only the shares change; the root key and keyring stay
	// numbers of the new shares that their holders have submitted to prove receipt, ascending
	Proven []uint8 `cbor:"5,keyasint,omitempty"`

	// Recipients and Encrypted are set if the shares were encrypted to their holders. Both are ordered by share number.
	Recipients []string `cbor:"6,keyasint,omitempty"` // the share holders
	Encrypted  []string `cbor:"7,keyasint,omitempty"` // the shares, as age-encrypted files

	// AutoUnseal names the auto-unseal keys that worked until the rekey finished.
	AutoUnseal []string `cbor:"9,keyasint,omitempty"`

	// Terms lists the keyring keys that earlier rekeys replaced or that this rekey will replace. The list is kept after
	// the rekey ends.
	Terms []TermEnd `cbor:"8,keyasint,omitempty"`
}

// TermEnd records when a key of the keyring, identified by its number (term), went out of use. A genuine session token
// under that key cannot have been issued later. The limit matters because anyone who holds the old key shares may know
// the key and could forge tokens with it.
type TermEnd struct {
	Term  uint32 `cbor:"1,keyasint"`
	Until int64  `cbor:"2,keyasint"` // Unix milliseconds; math.MaxInt64 while the key is in use
}
