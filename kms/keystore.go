package kms

import "errors"

// These are the kind of custom key store and the connectivity that Lockstep serves.
const (
	ExternalKeyStore CustomKeyStoreType   = "EXTERNAL_KEY_STORE"
	PublicEndpoint   XksProxyConnectivity = "PUBLIC_ENDPOINT"
)

// These are the states of a key store. Connecting and disconnecting take one transaction, so no state lies between.
const (
	StoreConnected    ConnectionState = "CONNECTED"
	StoreDisconnected ConnectionState = "DISCONNECTED"
	StoreFailed       ConnectionState = "FAILED"
)

// KeyStore is the record of an external key store: the address of its proxy, and the credential for it.
type KeyStore struct {
	Schema    uint8           `cbor:"0,keyasint"` // always 1
	Scope     Scope           `cbor:"1,keyasint"`
	ID        string          `cbor:"2,keyasint"` // cks- and 17 hex digits
	Name      string          `cbor:"3,keyasint"`
	Created   int64           `cbor:"4,keyasint"` // Unix milliseconds
	State     ConnectionState `cbor:"5,keyasint"`
	ErrorCode string          `cbor:"6,keyasint,omitempty"` // AWS's ConnectionErrorCode, in the state FAILED
	Endpoint  string          `cbor:"7,keyasint"`           // https://HOST[:PORT]
	Path      string          `cbor:"8,keyasint"`           // [/PREFIX]/kms/xks/v1

	AccessKeyID   SensitiveString `cbor:"9,keyasint"`
	Secret        Sensitive       `cbor:"10,keyasint,omitempty"` // empty in a tombstone
	CredentialSet int64           `cbor:"11,keyasint"`           // when the credential last changed

	ErrorMessage string `cbor:"12,keyasint,omitempty"` // explains ErrorCode
}

// ExternalKey names the key behind a key store's proxy that makes the outer layer of a key's ciphertexts.
type ExternalKey struct {
	Store string `cbor:"1,keyasint"` // KeyStore.ID, in the key's own scope
	ID    string `cbor:"2,keyasint"` // XksKeyId
}

// ErrKeyStore is a cause of every error that comes from calling a key store's proxy. Newer state of the cluster would
// not change such an error, so it is never a refusal.
var ErrKeyStore = errors.New("the call to the proxy of a key store failed")

// KeyStorePrefix begins the id of every key store.
const KeyStorePrefix = "cks-"
