package kms

// JWK is a public key as a JSON Web Key (RFC 7517). Its binary values are in base64url without padding.
type JWK struct {
	// The thumbprint (RFC 7638) needs the fields in alphabetical order.

	Alg string `json:"alg,omitempty"` // the algorithm of an ML-DSA key, such as ML-DSA-65
	Crv string `json:"crv,omitempty"` // the curve: P-256, P-384, P-521, secp256k1 or Ed25519
	E   string `json:"e,omitempty"`   // the exponent of an RSA key
	Kid string `json:"kid,omitempty"` // the SHA-256 thumbprint of the key (RFC 7638)
	Kty string `json:"kty"`           // the key type: RSA, EC, OKP or AKP
	N   string `json:"n,omitempty"`   // the modulus of an RSA key
	Pub string `json:"pub,omitempty"` // the public key of an ML-DSA key
	Use string `json:"use,omitempty"` // the use: sig for a signing key, and otherwise enc
	X   string `json:"x,omitempty"`   // the x-coordinate of the point, or the public key of an Ed25519 key
	Y   string `json:"y,omitempty"`   // the y-coordinate of the point
}
