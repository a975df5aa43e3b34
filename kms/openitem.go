package kms

import "github.com/lockstep-kms/lockstep/kms/ceremony"

// OpenItem is the record of a change that another history made and that a rejoin did not apply.
type OpenItem struct {
	Schema  uint8  `cbor:"0,keyasint"` // always 1
	Created int64  `cbor:"1,keyasint,omitempty"`
	Scope   Scope  `cbor:"2,keyasint"` // the owner of the resource; empty for the cluster
	What    string `cbor:"3,keyasint,omitempty"`
	Name    string `cbor:"4,keyasint,omitempty"`
	How     string `cbor:"5,keyasint,omitempty"`

	// Record and Field say what differs. The field "" is the record's existence. An item without a record can only be
	// dismissed.
	Record *RecordOrigin `cbor:"6,keyasint,omitempty"`
	Field  string        `cbor:"7,keyasint,omitempty"`
	// Here and There are keyed hashes of the field's values in the cluster and in the other history.
	Here  string `cbor:"8,keyasint,omitempty"`
	There string `cbor:"9,keyasint,omitempty"`

	// Body is an encoded record with the other history's value. It is set only if the item can be accepted.
	Body   Sensitive      `cbor:"10,keyasint,omitempty"`
	Scopes [][16]byte     `cbor:"11,keyasint,omitempty"` // of the other history's record
	Needs  []RecordOrigin `cbor:"12,keyasint,omitempty"` // the records that must exist first

	Index uint64 `cbor:"13,keyasint,omitempty"` // the log index of the merged state
}

// RecordOrigin identifies a record. Origin distinguishes it from another one of the same name.
type RecordOrigin struct {
	Kind   uint8  `cbor:"1,keyasint"`
	ID     []byte `cbor:"2,keyasint"`
	Origin string `cbor:"3,keyasint,omitempty"`
	Name   string `cbor:"4,keyasint,omitempty"` // for messages
}

// The operations on open items.
var (
	OpListOpenItems = op[ceremony.ListOpenItemsRequest, ceremony.ListOpenItemsAnswer](Operation{
		Name: "ListOpenItems", Action: "lockstep:ListOpenItems", Source: sourceLockstep, Resource: ResourceCluster})
	OpAcceptOpenItems = op[ceremony.OpenItemsRequest, ceremony.OpenItemsAnswer](Operation{
		Name: "AcceptOpenItems", Action: "lockstep:AcceptOpenItems", Source: sourceLockstep, Resource: ResourceCluster,
		Mutates: true, Revokes: true})
	OpDismissOpenItems = op[ceremony.OpenItemsRequest, ceremony.OpenItemsAnswer](Operation{
		Name: "DismissOpenItems", Action: "lockstep:DismissOpenItems", Source: sourceLockstep,
		Resource: ResourceCluster, Mutates: true})
)
