package kms

import "time"

// These messages serve the last step of a rotation, in which a key stops accepting its earlier versions.
type (
	// RetireKeyVersionsRequest sets the oldest version of a key that decrypts, in the key's region. It destroys
	// nothing. It is a form of DisableKey, and needs the permission of EnableKey to lower the minimum.
	RetireKeyVersionsRequest struct {
		KeyID string `json:"-" path:"key" is:"required,Key"`
		// Before is the version below which all are retired. The default is the current version, and 1 retires none.
		Before *int `json:"before,omitempty"`
	}

	// VersionUsage says who last used each earlier version of a key. An unused version may still protect stored
	// data. Reading a secret does not count.
	VersionUsage struct {
		// KnownSince is the time from which all nodes that responded know the uses. A node forgets them when it is
		// sealed or stops.
		KnownSince time.Time `json:"known_since"`
		// SilentNodes names the nodes that did not report their uses.
		SilentNodes []string     `json:"silent_nodes"`
		Versions    []VersionUse `json:"versions"` // oldest first
		// Warnings names any nodes that are out of contact, and may still encrypt with an earlier version.
		Warnings []string `json:"warnings,omitzero"`
	}

	// VersionUse has the last known uses of one earlier version of a key.
	VersionUse struct {
		KeyVersion    int       `json:"key_version"` // the number of the version
		KeyMaterialID string    `json:"key_material_id"`
		Retired       bool      `json:"retired"`                   // whether the version no longer decrypts
		LastDecrypt   *UseEntry `json:"last_decrypt,omitempty"`    // the last decryption that returned a plaintext
		LastReEncrypt *UseEntry `json:"last_re_encrypt,omitempty"` // the last re-encryption from this version
		// LastRequested is the last call of the Vault API that chose this version, to encrypt or to compute an HMAC.
		LastRequested *UseEntry `json:"last_requested,omitempty"`
		// LastRefused is the last call that was refused because this version was retired.
		LastRefused *UseEntry `json:"last_refused,omitempty"`
	}
)

func (q *RetireKeyVersionsRequest) retiresNone() bool {
	return q != nil && q.Before != nil && *q.Before == 1
}
