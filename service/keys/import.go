package keys

import (
	"encoding/hex"
	"errors"
	"slices"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/material"
	"github.com/lockstep-kms/lockstep/service/validate"
)

func importHandlers(all map[*kms.Operation]*gate.Handler) {
	all[kms.OpGetParametersForImport] = gate.Read(nil, getImportParameters,
		gate.RequestConditions(importParametersConditions))
	all[kms.OpImportKeyMaterial] = gate.Write(checkImport, importMaterial, replayImport,
		gate.RequestConditions(importConditions), gate.AuditResponse(materialAudit))
	all[kms.OpDeleteImportedKeyMaterial] = gate.Write(nil, deleteImported, replayDeleteImported,
		gate.AuditResponse(materialAudit))
}

func importParametersConditions(_ *gate.Facts, q *kms.GetParametersForImportRequest, name string) (
	policy.Values, bool) {
	if name == "kms:wrappingalgorithm" {
		return gate.One(string(q.WrappingAlgorithm))
	}
	return gate.When(name, "kms:wrappingkeyspec", string(q.WrappingKeySpec))
}

func importConditions(_ *gate.Facts, q *kms.ImportKeyMaterialRequest, name string) (policy.Values, bool) {
	if name == "kms:validto" && q.ValidTo != nil {
		return policy.One(q.ValidTo.UTC().Format(time.RFC3339)), true
	}
	return gate.When(name, "kms:expirationmodel", string(q.ExpirationModel))
}

func materialAudit(_ *gate.Request, a *kms.KeyMaterialAnswer) []audit.Pair {
	return audit.Texts("keyId", a.KeyID, "keyMaterialId", a.KeyMaterialID)
}

const (
	importPurpose  = "import"
	importLifetime = dayMillis // lifetime of an import token, in ms
)

// importToken is the plaintext of an encrypted import token. The private wrapping key exists only in the token, so any
// node can accept the material and nothing is stored for an import that may never be completed.
type importToken struct {
	Schema    uint8                 `cbor:"0,keyasint"` // always 1
	Key       string                `cbor:"1,keyasint"` // ARN
	Algorithm kms.WrappingAlgorithm `cbor:"2,keyasint"`
	Private   kms.Sensitive         `cbor:"3,keyasint"` // PKCS#8
	Expires   int64                 `cbor:"4,keyasint"` // Unix milliseconds, by the cluster's clock
}

// checkImportable rejects a key whose origin is not EXTERNAL.
func checkImportable(k *catalog.Key) error {
	if k.Origin != kms.OriginExternal {
		return kms.Errorf(kms.CodeUnsupported, "%s origin is %s which is not valid for this operation.", k.ARN, k.Origin)
	}
	return nil
}

// checkWrapping rejects a wrapping algorithm and wrapping key that cannot hold material of the given key spec. See
// https://docs.aws.amazon.com/kms/latest/developerguide/importing-keys-get-public-key-and-token.html
func checkWrapping(a kms.WrappingAlgorithm, wrapping, spec kms.KeySpec) error {
	direct := a == kms.WrapRSAESOAEPSHA1 || a == kms.WrapRSAESOAEPSHA256
	switch {
	case !direct:
		return nil
	case spec == kms.RSA2048, spec == kms.RSA3072, spec == kms.RSA4096:
		return kms.Errorf(kms.CodeUnsupported,
			"RSA private keys must be imported with RSA_AES_KEY_WRAP_SHA_256 or RSA_AES_KEY_WRAP_SHA_1.")
	case spec == kms.ECCNISTP521 && wrapping == kms.RSA2048:
		return kms.Errorf(kms.CodeUnsupported, "ECC_NIST_P521 private keys are too large to wrap with %s and "+
			"RSA_2048; use a larger wrapping key or RSA_AES_KEY_WRAP.", a)
	}
	return nil
}

func getImportParameters(r *gate.Request, q *kms.GetParametersForImportRequest) (any, error) {
	k, err := r.UseKey(r.Key, r.Op.Action, nil)
	if err != nil {
		return nil, err
	}
	if err := checkImportable(k); err != nil {
		return nil, err
	}
	if err := kms.CheckState(r.Op.States, k.State, k.ARN); err != nil {
		return nil, err
	}
	// Reject unusable algorithms, including those that FIPS mode forbids, before the caller wraps any material.
	if err := checkWrapping(q.WrappingAlgorithm, q.WrappingKeySpec, k.Spec); err != nil {
		return nil, err
	}
	if err := material.CheckWrappingAlgorithm(q.WrappingAlgorithm); err != nil {
		return nil, err
	}
	if err := material.CheckSupported(k.Spec); err != nil {
		return nil, err
	}
	if err := r.AwaitKeygen(q.WrappingKeySpec); err != nil {
		return nil, err
	}
	private, public, err := material.GenerateWrappingKey(q.WrappingKeySpec)
	if err != nil {
		return nil, err
	}
	defer private.Wipe()
	t := importToken{Schema: 1, Key: k.ARN, Algorithm: q.WrappingAlgorithm, Private: kms.Sensitive(private), Expires: r.LogNow() + importLifetime}
	plain, err := catalog.Marshal(t, 512+len(t.Private))
	if err != nil {
		return nil, err
	}
	defer secret.Wipe(plain)
	token, err := r.View.SealToken(importPurpose, nil, plain)
	if err != nil {
		return nil, err
	}
	return &kms.GetParametersForImportAnswer{KeyID: k.ARN, ImportToken: token, PublicKey: public, ParametersValidTo: kms.Time(t.Expires)}, nil
}

// openImportToken decrypts an import token and checks that it is for key k and has not expired. The caller must wipe
// the private key.
func openImportToken(r *gate.Request, k *catalog.Key, token []byte) (t importToken, err error) {
	plain, err := r.View.OpenToken(importPurpose, nil, token)
	if err != nil {
		if errors.Is(err, seal.ErrOpen) {
			err = errImportToken()
		}
		return t, err
	}
	defer secret.Wipe(plain)
	if err := cbor.Unmarshal(plain, &t); err != nil || t.Schema != 1 || t.Key != k.ARN {
		secret.Wipe(t.Private)
		return t, errImportToken()
	}
	if r.LogNow() >= t.Expires {
		secret.Wipe(t.Private)
		return t, kms.Errorf(kms.CodeExpiredImportToken, "The import token is older than 24 hours; get new parameters for import.")
	}
	return t, nil
}

func errImportToken() error {
	return kms.Errorf(kms.CodeInvalidImportToken, "The import token was not issued by this cluster for this key.")
}

func checkImport(r *gate.Request, q *kms.ImportKeyMaterialRequest) error {
	if q.Vault != nil {
		if err := checkVaultImport(r, q); err != nil {
			return err
		}
	}
	switch forever := q.ExpirationModel == kms.MaterialDoesNotExpire; {
	case !forever && q.ValidTo == nil:
		return validate.Errorf(kms.CodeValidation,
			"A {validTo} date must be set if the {ExpirationModel} is KEY_MATERIAL_EXPIRES")
	case forever && q.ValidTo != nil:
		return validate.Errorf(kms.CodeValidation, "The parameter {ValidTo} cannot be specified for a key with an "+
			"expiration model of KEY_MATERIAL_DOES_NOT_EXPIRE")
	case q.ImportType == kms.ImportNewMaterial && q.KeyMaterialID != "":
		return kms.Errorf(kms.CodeValidation,
			"A key material ID refers to previously imported material and cannot be used with NEW_KEY_MATERIAL.")
	}
	return validate.Named("MaterialNote").CheckText("keyMaterialDescription", q.KeyMaterialDescription)
}

// importMaterial imports wrapped material into a key.
func importMaterial(r *gate.Request, q *kms.ImportKeyMaterialRequest) (*gate.Change, error) {
	k, c, err := beginKeyChange(r, "key.material_imported")
	if err == nil {
		err = checkImportable(k)
	}
	if err != nil {
		return nil, err
	}
	var expires int64
	if q.ValidTo != nil {
		expires = q.ValidTo.UnixMilli()
		if now := r.LogNow(); expires <= now || expires > now+maxMaterialDays*dayMillis {
			return nil, validate.Errorf(kms.CodeValidation, "{ValidTo} must be in the future and within %d days.",
				maxMaterialDays)
		}
	}
	record, err := unwrap(r, k, q)
	defer record.Wipe()
	if err != nil {
		return nil, err
	}
	plain := secret.Bytes(record.Plain)
	id, err := importedID(r, k, plain)
	if err != nil {
		return nil, err
	}
	m := kms.Material{ID: id, Created: r.LogNow(), Expires: expires, Description: q.KeyMaterialDescription}
	changed := k.Key
	merged := reimportMerged(r, &changed, m)
	if q.KeyMaterialID != "" && q.KeyMaterialID != m.ID && !containsMaterial(merged, q.KeyMaterialID) {
		return nil, errIncorrectMaterial()
	}
	changed.Materials = slices.Clone(k.Materials)
	added := false
	switch {
	case q.Vault != nil:
		err = importVaultVersion(r, k, &changed, &m, record, q.Vault)
	case len(merged) > 0 && q.ImportType != kms.ImportNewMaterial && !containsMaterial(k.AllMaterials(), m.ID):
		m = merged[0]
		merged = merged[1:]
	default:
		added, err = addImportedMaterial(r, k, &changed, &m, q.ImportType)
	}
	if err != nil {
		return nil, err
	}
	changed.State = changed.AfterImport()
	c.Answer = &kms.KeyMaterialAnswer{KeyID: k.ARN, KeyMaterialID: m.ID}
	if c, err = finishKeyChange(r, c, &changed); err != nil {
		return nil, err
	}
	if added {
		if err := addMaterialToOtherRegions(r, c, k, m); err != nil {
			return nil, err
		}
	}
	for _, one := range slices.Insert(merged, 0, m) {
		record.Version = one.Version
		if err := c.Put(r, r.View.IDs().Material(one.ID), record); err != nil {
			return nil, err
		}
	}
	return c, nil
}

// importedID returns the ID of imported material. The same material in the same key always gets the same ID, regardless
// of its encoding. The ID is a keyed hash, so it reveals nothing about the material.
func importedID(r *gate.Request, k *catalog.Key, plain secret.Bytes) (string, error) {
	ids := r.View.IDs()
	key := ids.Hash("material fingerprint")
	defer clear(key[:])
	print, err := material.Fingerprint(key[:], k.Spec, plain)
	if err != nil {
		return "", err
	}
	id := ids.Hash("material", k.ID, print)
	return hex.EncodeToString(id[:]), nil
}

// unwrap decrypts the request's key material and returns its record, still without a version. The caller must wipe the
// record, even after an error.
func unwrap(r *gate.Request, k *catalog.Key, q *kms.ImportKeyMaterialRequest) (*catalog.Material, error) {
	record := &catalog.Material{Schema: 1, KeyID: k.Raw}
	t, err := openImportToken(r, k, q.ImportToken)
	if err != nil {
		return record, err
	}
	defer secret.Wipe(t.Private)
	wrapped, err := material.Unwrap(t.Algorithm, t.Private, q.EncryptedKeyMaterial)
	if err != nil {
		return record, err
	}
	defer wrapped.Wipe()
	if q.Vault != nil {
		return record, parseVaultMaterial(record, k.Spec, wrapped, t, q.Vault)
	}
	plain, err := material.ParseImport(k.Spec, wrapped)
	record.Plain = kms.Sensitive(plain)
	return record, err
}

func errIncorrectMaterial() error {
	return kms.Errorf(kms.CodeIncorrectKeyMaterial, "The key material does not match the material previously "+
		"imported into this key. To rotate a symmetric key, use the import type NEW_KEY_MATERIAL.")
}

// addImportedMaterial adds imported material m to a copy of k (the parameter changed), and sets m's version. The result
// added is true if the material is new to the key, and false if it is imported again. For a multi-Region key, the
// caller must also add new material to the key's counterparts in the other regions.
func addImportedMaterial(r *gate.Request, k *catalog.Key, changed *kms.Key, m *kms.Material, how kms.ImportType) (
	added bool, err error) {
	if how == "" {
		how = kms.ImportExistingMaterial
		if len(k.Materials) == 0 {
			how = kms.ImportNewMaterial
		}
	}
	at := slices.IndexFunc(changed.Materials, func(one kms.Material) bool { return one.ID == m.ID })
	announced := k.Announced != nil && k.Announced.ID == m.ID
	switch {
	case k.Moved():
		return false, kms.Errorf(kms.CodeIncorrectKeyMaterial, "The key was migrated from Vault. Use "+
			"'lockstep migrate vault' to import its versions, or rotate the key to generate new material.")
	case how == kms.ImportNewMaterial && (at >= 0 || announced && !k.Announced.Missing):
		return false, kms.Errorf(kms.CodeIncorrectKeyMaterial,
			"The key material already belongs to this key; import it again with the import type EXISTING_KEY_MATERIAL.")
	case at >= 0:
		changed.Materials[at] = reimported(changed.Materials[at], m)
		return false, nil
	case announced:
		again := reimported(*k.Announced, m)
		changed.Announced = &again
		return false, nil
	case how == kms.ImportExistingMaterial:
		return false, errIncorrectMaterial()
	case k.Replica():
		return false, kms.Errorf(kms.CodeUnsupported,
			"New key material must be imported into the primary key first: %s is a replica.", k.ARN)
	case len(k.Materials) > 0 && k.Spec != kms.SymmetricDefault:
		return false, errIncorrectMaterial()
	case k.Announced != nil:
		return false, kms.Errorf(kms.CodeInvalidState, "New key material (id: %s) cannot be imported into KMS key %s, "+
			"because another key material (id: %s) is pending rotation.", m.ID, k.ARN, k.Announced.ID)
	}
	if err := assignVersion(r, k, m); err != nil {
		return false, err
	}
	addNewMaterial(changed, *m)
	return true, nil
}

// reimported handles material m that is imported a second time. The first argument is the key's existing entry for the
// material. reimported returns that entry, updated from m, and copies the entry's version to m.
func reimported(was kms.Material, m *kms.Material) kms.Material {
	m.Version = was.Version
	was.Missing, was.Expires, was.Created = false, m.Expires, m.Created
	if m.Description != "" {
		was.Description = m.Description
	}
	return was
}

// addNewMaterial makes m the key's first material. If the key already has material, m is stored in k.Announced instead,
// where it waits for the next rotation.
func addNewMaterial(k *kms.Key, m kms.Material) {
	if len(k.Materials) == 0 {
		k.Materials = []kms.Material{m}
	} else {
		k.Announced = &m
	}
}

// addMaterialToOtherRegions adds an entry for the new material m to the counterparts of multi-Region key k in the other
// regions. Each entry is marked as missing until the material is imported in that region too.
func addMaterialToOtherRegions(r *gate.Request, c *gate.Change, k *catalog.Key, m kms.Material) error {
	related, err := keysInOtherRegions(r, k)
	if err != nil {
		return err
	}
	for _, other := range related {
		theirs, missing := other.Key, m
		theirs.Materials = slices.Clone(other.Materials)
		markNotImported(&missing)
		addNewMaterial(&theirs, missing)
		if err := writeKey(r, c, &theirs); err != nil {
			return err
		}
	}
	return nil
}

// replayedMaterialID returns the id of the material that an earlier request wrote or deleted, or "".
func replayedMaterialID(rs *gate.Records) string {
	for _, ref := range rs.Refs {
		if ref.Kind == fsm.KindMaterial {
			return hex.EncodeToString([]byte(ref.ID))
		}
	}
	return ""
}

func replayImport(r *gate.Request, rs *gate.Records) (any, error) {
	k, err := replayedKey(r, rs)
	if err != nil {
		return nil, err
	}
	return &kms.KeyMaterialAnswer{KeyID: kms.ARN(r.Partition, k.Scope, "key/"+k.ID),
		KeyMaterialID: replayedMaterialID(rs)}, nil
}

// deleteImported deletes the material with the requested ID, or the current material by default. Deleting material that
// is already missing is not an error.
func deleteImported(r *gate.Request, q *kms.DeleteImportedKeyMaterialRequest) (*gate.Change, error) {
	k, c, err := beginKeyChange(r, "key.material_deleted")
	if err == nil {
		err = checkImportable(k)
	}
	if err != nil {
		return nil, err
	}
	id := q.KeyMaterialID
	if id == "" && k.Newest().Waits() { // The caller may take the waiting material for the current one.
		return nil, kms.Errorf(kms.CodeInvalidState, "The newest material of key %s is waiting to be replicated to "+
			"other sites, so material %s is still in use. Specify the ID of the material to delete.",
			k.ARN, k.Current().ID)
	}
	if id == "" {
		id = k.Current().ID
	}
	// Refuse for a key that was migrated from Vault. One missing version makes the whole key unusable. Vault may have
	// exported the material only in encrypted form, in which case nobody has a copy to import again.
	if k.Moved() {
		return nil, kms.Errorf(kms.CodeUnsupported, "Cannot delete the key material: %s was migrated from Vault, and "+
			"this may be the last copy of its material. Disable the key instead, or retire old versions with "+
			"min_decryption_version.", k.ARN)
	}
	c.Answer = &kms.KeyMaterialAnswer{KeyID: k.ARN, KeyMaterialID: id}
	changed := k.Key
	if id == "" { // nothing was ever imported
		return finishKeyChange(r, c, &changed)
	}
	if err := dropMaterial(r, c, k, &changed, id); err != nil {
		return nil, err
	}
	return c, nil
}

// dropMaterial removes imported material from a copy of k (the parameter changed), and adds the writes to c. It deletes
// the material's record, unless the same multi-Region key still uses the material in another region. Material that is
// waiting for the next rotation (k.Announced) is removed in all regions if k is the primary key.
func dropMaterial(r *gate.Request, c *gate.Change, k *catalog.Key, changed *kms.Key, id string) error {
	at := slices.IndexFunc(k.Materials, func(m kms.Material) bool { return m.ID == id })
	announced := k.Announced != nil && k.Announced.ID == id
	merged := slices.IndexFunc(k.Merged, func(m kms.Material) bool { return m.ID == id })
	if at < 0 && merged < 0 && !announced {
		return kms.Errorf(kms.CodeNotFound, "%s has no key material %s.", k.ARN, id)
	}
	related, err := keysInOtherRegions(r, k)
	if err != nil {
		return err
	}
	changed.Materials = slices.Clone(k.Materials)
	var version uint32
	var copies []kms.Material
	forgets := announced && !k.Replica()
	switch {
	case at >= 0:
		markNotImported(&changed.Materials[at])
		version = changed.Materials[at].Version
		copies = changeMerged(r, changed, id, markNotImported)
	case merged >= 0:
		changed.Merged = slices.Clone(k.Merged)
		markNotImported(&changed.Merged[merged])
		version = changed.Merged[merged].Version
	case forgets:
		version, changed.Announced = k.Announced.Version, nil
	default:
		mine := *k.Announced
		markNotImported(&mine)
		version, changed.Announced = mine.Version, &mine
	}
	changed.State = changed.AfterImport()
	if err := writeKey(r, c, changed); err != nil {
		return err
	}
	unused := slices.Insert(copies, 0, kms.Material{ID: id, Version: version})
	for _, other := range related {
		if !forgets {
			unused = slices.DeleteFunc(unused, func(m kms.Material) bool { return other.Holds(m.ID) })
			continue
		}
		theirs := other.Key
		theirs.Announced = nil
		if err := writeKey(r, c, &theirs); err != nil {
			return err
		}
	}
	for _, m := range unused {
		if err := deleteMaterial(r, c, k.Raw, m.Version, m.ID); err != nil {
			return err
		}
	}
	return nil
}

// deleteMaterial deletes a material record if it exists. The tombstone contains no key material.
func deleteMaterial(r *gate.Request, c *gate.Change, raw [16]byte, version uint32, id string) error {
	ref := r.View.IDs().Material(id)
	if !r.View.Has(ref) {
		return nil
	}
	return c.Destroy(r, ref, &catalog.Material{Schema: 1, KeyID: raw, Version: version})
}

// replayDeleteImported responds to a retried DeleteImportedKeyMaterial. The response holds the material ID from the
// request. If the request has none, it holds the ID of the material record that the first request deleted. If no record
// was deleted, it holds the ID of the key's current material, which is the request's default.
func replayDeleteImported(r *gate.Request, rs *gate.Records) (any, error) {
	k, err := replayedKey(r, rs)
	if err != nil {
		return nil, err
	}
	id := r.Call.Request.(*kms.DeleteImportedKeyMaterialRequest).KeyMaterialID
	if id == "" {
		id = replayedMaterialID(rs)
	}
	if id == "" {
		id = k.Current().ID
	}
	return &kms.KeyMaterialAnswer{KeyID: kms.ARN(r.Partition, k.Scope, "key/"+k.ID), KeyMaterialID: id}, nil
}
