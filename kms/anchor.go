package kms

import "crypto/ed25519"

// AuditAnchor is the replicated record against which a node's audit trail is verified. The newest record of a trail is
// called its head, and the node signs it. The anchor holds the signing key and the latest signed head. Audit files can
// also be verified against a saved copy of an older anchor.
type AuditAnchor struct {
	Schema uint8     `cbor:"0,keyasint"` // schema version, always 1
	Node   string    `cbor:"1,keyasint"`
	Seed   Sensitive `cbor:"2,keyasint"` // 32-byte seed of the Ed25519 key (RFC 8032)
	// position of the head record in the node's hash chain; 0 if no head has been stored yet
	Seq    uint64 `cbor:"3,keyasint,omitempty"`
	Hash   []byte `cbor:"4,keyasint,omitempty"` // SHA-256 of the head record's line
	Signed int64  `cbor:"5,keyasint,omitempty"` // time of signing in Unix milliseconds, by the node's clock
}

// Key returns the key that signs the head of the node's audit trail.
func (a *AuditAnchor) Key() ed25519.PrivateKey { return ed25519.NewKeyFromSeed(a.Seed) }
