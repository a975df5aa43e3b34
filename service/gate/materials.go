package gate

import (
	"slices"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// maxListedMaterials is how many materials of one key an audit record names in a list.
const maxListedMaterials = 16

// MaterialRole is what a call has done with key material.
type MaterialRole uint8

// The roles of key material.
const (
	Encrypting  MaterialRole = iota
	Decrypting               // The caller gets the plaintext.
	Source                   // It decrypted for a re-encryption.
	Destination              // It encrypted for a re-encryption.

	// The audit record does not name the material for these roles.
	Requested // The caller chose its version to encrypt or compute an HMAC.
	Refused   // Its version is retired.
)

// materialFields has CloudTrail's field for each role.
var materialFields = [...]string{Encrypting: "keyMaterialId", Decrypting: "keyMaterialId",
	Source: "sourceKeyMaterialId", Destination: "destinationKeyMaterialId"}

// usedMaterial is a material of a symmetric key that a call has used.
type usedMaterial struct {
	key  *catalog.Key
	id   string
	role MaterialRole
}

// NoteMaterial records that the call has used a material of k. If the call succeeds, its audit record names the
// material. See also noteMaterialUses. As at AWS, only symmetric encryption keys count.
func (r *Request) NoteMaterial(k *catalog.Key, m kms.Material, role MaterialRole) {
	isSame := func(u usedMaterial) bool { return u.role == role && u.id == m.ID && u.key.ARN == k.ARN }
	if k.Spec == kms.SymmetricDefault && !slices.ContainsFunc(r.materials, isSame) {
		r.materials = append(r.materials, usedMaterial{k, m.ID, role})
	}
}

// appendMaterials appends the audit fields for the call's materials. For a part of a batch, only its keys count.
func (r *Request) appendMaterials(all []audit.Pair, part *Part) []audit.Pair {
	for role := range MaterialRole(len(materialFields)) {
		all = r.appendRole(all, role, part)
	}
	return all
}

func (r *Request) appendRole(all []audit.Pair, role MaterialRole, part *Part) []audit.Pair {
	field := materialFields[role]
	var ids []string
	for _, u := range r.materials {
		if u.role == role && part.covers(u) {
			ids = append(ids, u.id)
		}
	}

	switch n := len(ids); {
	case n == 0:
		return all
	case n == 1:
		return append(all, audit.Pair{Key: field, Value: ids[0]})
	case n > maxListedMaterials:
		return append(all, audit.List(field+"s", ids[:maxListedMaterials]),
			audit.Int(field+"sOmitted", int64(n-maxListedMaterials)))
	}
	return append(all, audit.List(field+"s", ids))
}

// covers reports whether the audit record of p names u. A nil Part stands for the whole call.
func (p *Part) covers(u usedMaterial) bool {
	switch {
	case p == nil:
		return true
	case u.role == Source && p.SourceKey != nil:
		return p.SourceKey.ARN == u.key.ARN
	}
	return p.Key != nil && p.Key.ARN == u.key.ARN
}

// noteMaterialUses makes the call the last use of each material that it needed, and that a retirement takes away.
func (r *Request) noteMaterialUses(succeeded bool) {
	for _, u := range r.materials {
		if u.role == Encrypting || u.role == Destination || (!succeeded && u.role != Refused) {
			continue
		}

		use := catalog.MaterialUse{At: r.started.UnixMilli(), Operation: r.Op.Name, Principal: r.Principal.ARN,
			RequestID: r.Call.RequestID, EventID: r.eventID, UseKind: catalog.UseKind{Material: u.id,
				ReEncrypt: u.role == Source, Requested: u.role == Requested, Refused: u.role == Refused}}
		if i := slices.IndexFunc(r.parts, func(p Part) bool { return p.covers(u) }); i >= 0 {
			use.EventID = r.parts[i].eventID
		}
		u.key.NoteMaterialUse(use)
	}
}
