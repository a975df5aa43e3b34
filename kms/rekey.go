package kms

// Rekey records a pending set of key shares. It has no effect until the rekey is finished.
type Rekey struct {
	Schema     uint8   `cbor:"0,keyasint"` // 1
	ID         string  `cbor:"1,keyasint"`
	Created    int64   `cbor:"2,keyasint,omitempty"` // log time, ms
	Config     []byte  `cbor:"3,keyasint,omitempty"` // the seal configuration that is to follow, byte for byte as it will be written
	SharesOnly bool    `cbor:"4,keyasint,omitempty"` // it has the root key and the keyring of the present one
	Proven     []uint8 `cbor:"5,keyasint,omitempty"` // numbers of the shares that were given back, ascending

	// Of shares that were encrypted to their holders, in the order of their numbers.
	Recipients []string `cbor:"6,keyasint,omitempty"` // who they are
	Encrypted  []string `cbor:"7,keyasint,omitempty"` // the shares, as files of age

	AutoUnseal []string `cbor:"9,keyasint,omitempty"` // keys of providers that unsealed nodes until it was finished

	Terms []TermEnd `cbor:"8,keyasint,omitempty"` // that rekeys have replaced, or this one is to; they stay when it has ended
}

// TermEnd is until when sessions can have been issued under a keyring term, since who holds old key shares may have its keys.
type TermEnd struct {
	Term  uint32 `cbor:"1,keyasint"`
	Until int64  `cbor:"2,keyasint"` // log time, ms; math.MaxInt64: it is in use
}
