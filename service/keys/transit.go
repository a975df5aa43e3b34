package keys

import (
	"cmp"
	"strconv"
	"time"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/paging"
)

// These messages are used by the Vault door, which exposes the versions of a key:
//
//	OpCreateKey                *TransitCreateRequest   -> *kms.KeyAnswer
//	OpDescribeKey              *TransitDescribeRequest -> *TransitKey
//	OpListAliases              *TransitListRequest     -> *paging.Names
//	OpScheduleKeyDeletion      *TransitDeleteRequest   -> *kms.KeyAnswer
//	OpDisableKey, OpEnableKey  *MinVersionsRequest     -> *kms.KeyAnswer
type (
	// TransitCreateRequest creates a key, and stores what its spec and usage cannot say.
	TransitCreateRequest struct {
		kms.CreateKeyRequest
		Transit kms.Transit
	}

	// TransitDescribeRequest asks for a TransitKey.
	TransitDescribeRequest struct {
		KeyID string `is:"required,Key"`
	}

	// TransitKey is a key's metadata with its versions and transit settings.
	TransitKey struct {
		kms.KeyMetadata
		Materials                []kms.Material // shared with the catalog; must not be modified
		Transit                  kms.Transit
		RotationPeriod           time.Duration // 0 if automatic rotation is off
		VersionsLeft             int           // number of rotations for which the key has room
		Derived, DeletionAllowed bool
		Encrypts, Signs          bool // what Vault's API can do with the key

		record kms.Key
	}

	// TransitListRequest asks for the names of a mount's keys that sort after After, in ascending order.
	TransitListRequest struct{ Mount, After string }

	// TransitDeleteRequest schedules a key's deletion and deletes the alias given in KeyID, in a single change.
	TransitDeleteRequest struct {
		KeyID string `is:"required,Key"`
	}

	// MinVersionsRequest sets the oldest key versions that may decrypt and encrypt. A nil field leaves that minimum
	// unchanged. Raising a minimum disables versions, and lowering it enables them. The request therefore needs the
	// same permission as disabling or enabling the whole key.
	MinVersionsRequest struct {
		KeyID                string `is:"required,Key"`
		MinDecryptionVersion *int
		MinEncryptionVersion *int
	}
)

func transitHandlers(all map[*kms.Operation]*gate.Handler) {
	transitRotationHandlers(all)
	all[kms.OpCreateKey].AddAlternate(gate.Write(checkCreateTransit, createTransit, replayKey,
		gate.RequestConditions(createTransitConditions), gate.AuditResponse(createKeyAudit), gate.Grows))
	all[kms.OpDescribeKey].AddAlternate(gate.Read(nil, describeTransit))
	all[kms.OpListAliases].AddAlternate(gate.Read(nil, listTransit))
	all[kms.OpScheduleKeyDeletion].AddAlternate(gate.Write(nil, deleteTransit, replayDeletion,
		gate.Conditions(transitDeletionConditions), gate.AuditResponse(deletionAudit)))
	for _, op := range []*kms.Operation{kms.OpDisableKey, kms.OpEnableKey} {
		all[op].AddAlternate(gate.Write(noteMinVersions, setMinVersions, replayMinVersions,
			gate.Conditions(unusedDaysCondition)))
	}
}

func checkCreateTransit(r *gate.Request, q *TransitCreateRequest) error {
	r.Note("vaultType", q.Transit.Type)
	return checkCreateKey(r, &q.CreateKeyRequest)
}

func createTransitConditions(f *gate.Facts, q *TransitCreateRequest, name string) (policy.Values, bool) {
	return createKeyConditions(f, &q.CreateKeyRequest, name)
}

func createTransit(r *gate.Request, q *TransitCreateRequest) (*gate.Change, error) {
	if q.Transit == (kms.Transit{}) {
		return createKey(r, &q.CreateKeyRequest)
	}
	return createKeyWith(r, &q.CreateKeyRequest, &q.Transit)
}

// describeVersions sets the fields of m that concern the versions of k at the Vault door.
func describeVersions(m *kms.KeyMetadata, k *kms.Key) {
	m.WaitingVersions = k.WaitingVersions()
	if k.Spec != kms.SymmetricDefault && len(k.Materials) > 1 {
		m.PinnedVersion = int(k.PinnedVersion())
	}
	for i := 0; i < len(k.Materials) && k.Materials[i].Vault != nil; i++ {
		m.MovedVersions = append(m.MovedVersions, int(k.Materials[i].Version))
	}
}

func describeTransit(r *gate.Request, _ *TransitDescribeRequest) (any, error) {
	k, err := r.UseKey(r.Key, r.Op.Action, nil)
	if err != nil {
		return nil, err
	}
	primary, err := primaryOf(r, k)
	if err != nil {
		return nil, err
	}
	related, err := keysInOtherRegions(r, k)
	if err != nil {
		return nil, err
	}
	return &TransitKey{KeyMetadata: Metadata(r, &k.Key).Key, Materials: k.ListedVersions(),
		Transit: *cmp.Or(k.Transit, &kms.Transit{}), RotationPeriod: cmp.Or(primary, k).Rotation.Interval(),
		VersionsLeft: versionsLeft(k, related), record: k.Key,
		Derived: k.Derived(), DeletionAllowed: k.Tags[kms.TagDeletionAllowed] == "true",
		Encrypts: k.ServesAtVaultDoor(kms.EncryptDecrypt), Signs: k.ServesAtVaultDoor(kms.SignVerify)}, nil
}

func noteMinVersions(r *gate.Request, q *MinVersionsRequest) error {
	if q.MinDecryptionVersion != nil {
		r.NoteInt("minDecryptionVersion", *q.MinDecryptionVersion)
	}
	if q.MinEncryptionVersion != nil {
		r.NoteInt("minEncryptionVersion", *q.MinEncryptionVersion)
	}
	return nil
}

func setMinVersions(r *gate.Request, q *MinVersionsRequest) (*gate.Change, error) {
	k, c, err := beginKeyChange(r, "key.versions_limited")
	if err != nil {
		return nil, err
	}
	changed := k.Key
	if q.MinDecryptionVersion != nil { // The key may have got a gap since the door looked at it.
		changed.MinDecryption, _ = resolveMinimum(&k.Key, *q.MinDecryptionVersion, k.MinDecryption)
	}
	if q.MinEncryptionVersion != nil {
		changed.MinEncryption, _ = resolveMinimum(&k.Key, *q.MinEncryptionVersion, k.MinEncryption)
	}
	return finishMinVersions(r, c, k, &changed)
}

// finishMinVersions completes a change of the minimum versions in a copy of k.
func finishMinVersions(r *gate.Request, c *gate.Change, k *catalog.Key, changed *kms.Key) (*gate.Change, error) {
	if err := checkMinVersions(r, k, changed); err != nil {
		return nil, err
	}
	if k.Moved() {
		transit := *cmp.Or(k.Transit, &kms.Transit{})
		transit.OwnMinimums = true
		changed.Transit = &transit
	}
	warnOfAbsent(r, changed)
	return finishKeyChange(r, c, changed)
}

// checkMinVersions checks that the minimum versions in a copy of k are valid, and that the caller may set them.
func checkMinVersions(r *gate.Request, k *catalog.Key, changed *kms.Key) (err error) {
	if err := CheckNotWaiting(k, max(changed.MinDecryption, changed.MinEncryption)); err != nil {
		return err
	}
	switch latest := int(k.Current().Version); {
	case max(changed.MinDecryption, changed.MinEncryption) > latest:
		return kms.Errorf(kms.CodeValidation, "A minimum version cannot be above the latest version, which is %d.",
			latest)
	case changed.MinEncryption != 0 && changed.MinEncryption < changed.MinDecryption:
		return kms.Errorf(kms.CodeValidation, "min_encryption_version must be 0, or at least min_decryption_version.")
	}
	// Raising a minimum needs the permission to disable the key, and lowering it needs the permission to enable the
	// key. The door chose one of these two operations, but that is not enough: one request can do both, and the key may
	// have changed since the door looked at it.
	if changed.MinDecryption > k.MinDecryption || changed.MinEncryption > k.MinEncryption {
		err = r.AllowKey(k, kms.OpDisableKey.Action, r.Key.Alias, nil)
	}
	if err == nil && (changed.MinDecryption < k.MinDecryption || changed.MinEncryption < k.MinEncryption) {
		err = r.AllowKey(k, kms.OpEnableKey.Action, r.Key.Alias, nil)
	}
	return err
}

func listTransit(r *gate.Request, q *TransitListRequest) (any, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	return &paging.Names{All: r.View.TransitNames(r.Scope, cmp.Or(q.Mount, kms.TransitMount), q.After)}, nil
}

func transitDeletionConditions(f *gate.Facts, name string) (policy.Values, bool) {
	if name == "kms:schedulekeydeletionpendingwindowindays" {
		return gate.One(strconv.Itoa(defaultWindowDays))
	}
	return unusedDaysCondition(f, name)
}

func deleteTransit(r *gate.Request, _ *TransitDeleteRequest) (*gate.Change, error) {
	c, err := scheduleDeletion(r, &kms.ScheduleKeyDeletionRequest{}) // The change fails if the key or alias changes.
	if err != nil {
		return nil, err
	}
	k, _, err := r.LookUp(r.Scope, r.Key)
	if err != nil {
		return nil, err
	}
	if k.Tags[kms.TagDeletionAllowed] != "true" {
		return nil, kms.Errorf(kms.CodeInvalidState, "deletion is not allowed for this key: its config does not have deletion_allowed")
	}
	alias, err := r.View.Alias(r.Scope, r.Key.Alias)
	if err != nil {
		return nil, err
	}
	q := &auth.Query{Action: kms.OpDeleteAlias.Action, Resource: noteAliasResource(r, alias.Name),
		ResourceAccount: r.Scope.Account}
	if err := r.Allow(q, gate.Facts{Alias: alias.Name}); err != nil {
		return nil, err
	}
	if err := r.AllowKey(k, q.Action, alias.Name, nil); err != nil {
		return nil, err
	}
	r.NoteIncluded(kms.OpDeleteAlias, audit.Texts("aliasName", alias.Name))
	return c, c.Delete(r, fsm.Ref{Kind: fsm.KindAlias, ID: alias.Record}, &alias.Alias)
}
