package kms

import (
	"time"
)

// These are the messages of the KMIP door.
type (
	// CreateObjectRequest generates a symmetric key.
	CreateObjectRequest struct {
		Bytes      int `is:"noted"`
		Attributes ObjectAttributes
	}

	// RegisterObjectRequest stores a client's own value. Its fields are those of Object.
	RegisterObjectRequest struct {
		Type               ObjectType `is:"noted"`
		Format, SecretType uint32     `is:"noted"`
		Value              Sensitive  `is:"required,ObjectValue"`
		Attributes         ObjectAttributes
		ImportedID         string `is:"noted,ObjectID"`
	}

	// ObjectCipherRequest encrypts or decrypts with an AES key.
	ObjectCipherRequest struct {
		ObjectID      string `is:"required,noted,ObjectID"`
		GCM           bool   `is:"noted"` // whether the mode is GCM rather than CBC
		Padded        bool   `is:"noted"` // whether CBC uses PKCS #5 padding
		TagBytes      int    `is:"noted"` // the size of GCM's tag, which ends the ciphertext
		Data, IV, AAD Sensitive
	}

	// ObjectCipherAnswer has the ciphertext or the plaintext.
	ObjectCipherAnswer struct{ Data Sensitive }

	// RekeyObjectRequest generates a key that takes over the name and the attributes of another.
	RekeyObjectRequest struct {
		ObjectID   string           `is:"required,noted,ObjectID"`
		Offset     *time.Duration   // the time until the new key becomes active
		Attributes ObjectAttributes // those that are to differ
	}

	// ObjectIDAnswer names the object that was made or changed.
	ObjectIDAnswer struct{ ObjectID string }

	// LocateObjectsRequest finds the objects that match all of its filters that are set, oldest first.
	LocateObjectsRequest struct {
		ObjectID   string      `is:"noted,ObjectID"`
		Type       ObjectType  `is:"noted"`
		State      ObjectState `is:"noted"`
		Attributes ObjectAttributes
		Offset     int    `is:"noted"`
		After      string // if set, the Last of the page that ended at Offset
		Limit      int    `is:"noted"` // 0 asks for all
		Count      bool   `is:"noted"` // whether Total is needed
	}

	// LocateObjectsAnswer has the ids of the objects that were asked for, and the number of all that match.
	LocateObjectsAnswer struct {
		IDs   []string
		Total int
		Last  string // the position of the last of the IDs
	}

	// ObjectAttributesAnswer has an object with its present state, and the SHA-256 in place of its value.
	ObjectAttributesAnswer struct {
		Object *Object
		Digest Sensitive
	}

	// SetObjectAttributeRequest adds one attribute, or modifies the instance with the given index.
	SetObjectAttributeRequest struct {
		ObjectID  string `is:"required,noted,ObjectID"`
		Attribute ObjectAttributes
		Modify    bool `is:"noted"`
		Index     int  `is:"noted"`
		Repeats   bool // whether an object may have several instances
	}

	// SetObjectAttributeAnswer has the index of the instance.
	SetObjectAttributeAnswer struct{ Index int }

	// RevokeObjectRequest deactivates an object, or marks it as compromised.
	RevokeObjectRequest struct {
		ObjectID    string `is:"required,noted,ObjectID"`
		Compromised bool   `is:"noted"`
		Reason      uint32 `is:"noted"`
		Message     string `is:"noted,ObjectName"`
		Occurred    int64  `is:"noted"`
	}
)

// These are the messages that administer KMIP's objects and clients.
type (
	// ObjectRequest names a KMIP object.
	ObjectRequest struct {
		ObjectID string `json:"-" path:"object" is:"required,noted,ObjectID"`
	}

	// GenerateObjectRequest creates an active AES-256 key for the KMIP clients of a scope.
	GenerateObjectRequest struct {
		Scope string `json:"scope" is:"required,noted,ObjectScope"` // the scope whose clients see the key
		Name  string `json:"name" is:"required,noted,ObjectName"`   // the name by which clients locate the key
	}

	// DeactivateObjectRequest revokes a KMIP object. Clients can still fetch it and decrypt with it.
	DeactivateObjectRequest struct {
		ObjectID    string `json:"-" path:"object" is:"required,noted,ObjectID"`
		Compromised bool   `json:"compromised,omitempty" is:"noted"` // whether the value may have been disclosed
	}

	// RestoreObjectRequest brings back a KMIP object that a client has destroyed.
	RestoreObjectRequest struct {
		ObjectID string `json:"-" path:"object" is:"required,noted,ObjectID"`
		Active   bool   `json:"active,omitempty" is:"noted"` // whether to undo its revocation too
	}

	// RenameObjectRequest gives a KMIP object another name.
	RenameObjectRequest struct {
		ObjectID string `json:"-" path:"object" is:"required,noted,ObjectID"`
		Name     string `json:"name" is:"required,noted,ObjectName"` // the name by which clients locate the object
	}

	// ListObjectsRequest pages through the KMIP objects, including destroyed ones that can still be restored.
	ListObjectsRequest struct {
		Scope  string `json:"-" query:"scope" is:"noted,ObjectScope"` // the only scope to list
		Limit  int    `json:"-" query:"limit" is:"noted,Page1000"`
		Marker string `json:"-" query:"marker" is:"noted"`
	}

	// ListObjectsAnswer is one page of KMIP objects.
	ListObjectsAnswer struct {
		Objects []ObjectEntry `json:"objects"` // the objects by scope, oldest first
		// SilentNodes is the number of nodes that did not respond, and may know of later fetches.
		SilentNodes int    `json:"silent_nodes,omitempty"`
		NextMarker  string `json:"next_marker,omitempty"`
	}

	// ObjectEntry describes a KMIP object.
	ObjectEntry struct {
		ID        string    `json:"id"`             // KMIP's Unique Identifier, unless the object was imported
		ARN       string    `json:"arn"`            // the object's name in policies and audit records
		Scope     string    `json:"scope"`          // the scope whose clients see the object
		Name      string    `json:"name,omitempty"` // the name by which clients locate the object
		Type      string    `json:"type"`           // SymmetricKey, SecretData or OpaqueObject
		State     string    `json:"state"`          // PreActive, Active, Deactivated, Compromised or Destroyed
		CreatedAt time.Time `json:"created_at"`     // when the object was created or registered
		// RestorableUntil is the time until which a destroyed object is kept at least.
		RestorableUntil *time.Time `json:"restorable_until,omitempty"`
		// whether a destroyed object is kept until its erasure is approved
		NeedsApproval bool `json:"needs_approval,omitzero"`
		// LastFetchedAt is the time of the last Get, Encrypt or Decrypt. Only a listing has it.
		LastFetchedAt *time.Time `json:"last_fetched_at,omitempty"`
		// LastFetchedBy is the ARN of the client that sent it.
		LastFetchedBy string `json:"last_fetched_by,omitempty"`
		// ImportedID is the id that the object had at another server, and that clients still use.
		ImportedID string `json:"imported_id,omitempty"`
	}

	// CreateKMIPClientRequest creates a user that may use the objects of one scope with a certificate.
	CreateKMIPClientRequest struct {
		Name  string `json:"name" is:"required,UserName"`           // the user's name
		Scope string `json:"scope" is:"required,noted,ObjectScope"` // the scope, which need not have been used before
		// Certificate is in PEM, and may be self-signed. Its subject has the name as CN, and the account's id as O.
		// The operator account also accepts any subject whose O is not an account's id.
		Certificate string `json:"certificate" is:"required,ClientCertificate"`
	}

	// RenewKMIPClientRequest gives a KMIP client another certificate. The earlier ones stay valid.
	RenewKMIPClientRequest struct {
		Name string `json:"-" path:"name" is:"required,UserName"`
		// Certificate is in PEM, and may be self-signed. Its subject has the name as CN, and the account's id as O.
		// The operator account also accepts any subject whose O is not an account's id.
		Certificate string `json:"certificate" is:"required,ClientCertificate"`
	}

	// RevokeKMIPClientRequest ends a KMIP client's certificates. Its objects stay.
	RevokeKMIPClientRequest struct {
		Name string `json:"-" path:"name" is:"required,UserName"`
		// Keep is the fingerprint of the one certificate that stays valid, or its first 8 or more digits.
		Keep string `json:"keep,omitempty" is:"noted,Fingerprint"`
	}

	// KMIPClientEntry describes a KMIP client.
	KMIPClientEntry struct {
		Name  string `json:"name"`  // the user's name
		ARN   string `json:"arn"`   // the user's ARN
		Scope string `json:"scope"` // the scope of the objects that the client sees
		// Certificates are those that have not been revoked, oldest first.
		Certificates []KMIPCertificateEntry `json:"certificates"`
		// Revoked lists the revoked certificates that have been refused. Only a listing has it.
		Revoked []KMIPRevokedEntry `json:"revoked,omitempty"`
		// Suspended says whether the user is suspended, so that none of its certificates works.
		Suspended bool `json:"suspended,omitempty"`
	}

	// KMIPRevokedEntry describes a revoked certificate of a KMIP client.
	KMIPRevokedEntry struct {
		SHA256        string     `json:"sha256"`                    // the certificate's fingerprint, in hexadecimal
		LastUsedAt    *time.Time `json:"last_used_at,omitempty"`    // the time of the last known successful request
		LastRefusedAt *time.Time `json:"last_refused_at,omitempty"` // the time of the last refusal
	}

	// KMIPCertificateEntry describes a certificate of a KMIP client.
	KMIPCertificateEntry struct {
		SHA256    string    `json:"sha256"`     // the certificate's fingerprint, in hexadecimal
		ExpiresAt time.Time `json:"expires_at"` // when the certificate expires
		// LastUsedAt is the time of the last known successful request. Only a listing has it.
		LastUsedAt *time.Time `json:"last_used_at,omitempty"`
		// LastRefusedAt is when a request last failed authentication or was denied. Only a listing has it.
		LastRefusedAt *time.Time `json:"last_refused_at,omitempty"`
	}

	// ListKMIPClientsAnswer lists the KMIP clients of an account.
	ListKMIPClientsAnswer struct {
		Clients []KMIPClientEntry `json:"clients"` // the clients, in the order of their names
		Server  KMIPServer        `json:"server"`  // the node that responded
		// SilentNodes is the number of nodes that did not respond, and may know of later uses and refusals.
		SilentNodes int `json:"silent_nodes,omitempty"`
	}

	// KMIPServer says how KMIP clients reach and recognize a node.
	KMIPServer struct {
		Address string `json:"address,omitempty"` // the host of api_addr and the port of kmip_listen, if that is set
		Chain   string `json:"chain,omitempty"`   // the certificates that the node presents, in PEM
		CA      string `json:"ca,omitempty"`      // kmip_tls.ca_file, in PEM; empty if the chain is that of the API
	}
)
