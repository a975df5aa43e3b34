// Package keys implements the operations that manage keys and their aliases, grants, tags, policies, material and
// regions.
package keys

import (
	"crypto/rand"
	"encoding/hex"
	"maps"
	"strconv"
	"uuid"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/material"
	"github.com/lockstep-kms/lockstep/service/paging"
	"github.com/lockstep-kms/lockstep/service/validate"
)

// Bind registers the handlers and field parsers of the key management operations in t.
func Bind(t *gate.Table) {
	maps.Copy(t.Parsers, map[string]gate.FieldParser{
		"TargetKey":      parseTargetKey,
		"KeyPolicy":      parseKeyPolicy,
		"KeyPolicyName":  gate.StringParser(parseKeyPolicyName),
		"Region":         gate.StringParser(parseRegion),
		"AliasName":      gate.StringParser(parseAliasName),
		"Principal":      gate.StringParser(parsePrincipal),
		"GrantOrGrantee": gate.StringParser(parseGrantOrGrantee),
	})
	keyHandlers(t.Handlers)
	aliasHandlers(t.Handlers)
	tagHandlers(t.Handlers)
	policyHandlers(t.Handlers)
	grantHandlers(t.Handlers)
	rotationHandlers(t.Handlers)
	importHandlers(t.Handlers)
	regionHandlers(t.Handlers)
	storeHandlers(t.Handlers)
	transitHandlers(t.Handlers)
	t.Irreplaceable(activateAnswered, kms.OpCreateKey, kms.OpRotateKeyOnDemand, kms.OpImportKeyMaterial)
	t.Irreplaceable(nil, kms.OpReplicateKey)
	bindRetirement(t)
	t.QuestionHandlers[questionUsage] = gate.NewQuestionHandler(answerUsage)
	t.QuestionHandlers[questionLastUses] = gate.NewQuestionHandler(answerLastUses)
	t.QuestionHandlers[questionNotices] = gate.NewQuestionHandler(answerNotices)
}

// These are AWS KMS's limits on stored resources. The limits on a single request are in package validate.
const (
	maxKeyText           = 40 << 10  // bytes of description and tags
	maxKeyTextAllRegions = 112 << 10 // the same, summed over all regions of a multi-Region key
	defaultRotationDays  = 365
	maxMaterialDays      = 365 // longest lifetime of imported material that expires
)

func keyHandlers(all map[*kms.Operation]*gate.Handler) {
	all[kms.OpCreateKey] = gate.Write(checkCreateKey, createKey, replayKey, gate.RequestConditions(createKeyConditions),
		gate.AuditResponse(createKeyAudit), gate.Grows)
	all[kms.OpDescribeKey] = gate.Read(nil, DescribeKey, CreatesManagedKey("kms:DescribeKey"))
	all[kms.OpGetKeyLastUsage] = gate.Read(nil, getKeyLastUsage)
	all[kms.OpListKeys] = gate.Read(nil, listKeys)
	all[kms.OpListKeys].AddAlternate(gate.Read(nil, listSharedKeys))
	all[kms.OpSearchKeys] = gate.Read(checkSearchKeys, searchKeys)
	all[kms.OpEnableKey] = gate.Write(nil, setState(kms.StateEnabled, "key.enabled"), replayKey)
	all[kms.OpDisableKey] = gate.Write(nil, setState(kms.StateDisabled, "key.disabled"), replayKey,
		gate.Conditions(unusedDaysCondition))
	all[kms.OpUpdateKeyDescription] = gate.Write(nil, updateDescription, replayKey)
	all[kms.OpScheduleKeyDeletion] = gate.Write(nil, scheduleDeletion, replayDeletion,
		gate.Conditions(deletionConditions), gate.AuditResponse(deletionAudit))
	all[kms.OpCancelKeyDeletion] = gate.Write(nil, cancelDeletion, replayKey)
}

func createKeyConditions(_ *gate.Facts, q *kms.CreateKeyRequest, name string) (policy.Values, bool) {
	spec, usage, origin, _ := specUsageAndOrigin(q)
	switch name {
	case "kms:keyspec", "kms:customermasterkeyspec":
		return gate.One(string(spec))
	case "kms:keyusage", "kms:customermasterkeyusage":
		return gate.One(string(usage))
	case "kms:keyorigin":
		return gate.One(string(origin))
	case "kms:multiregion":
		return policy.One(strconv.FormatBool(q.MultiRegion)), true
	case "kms:multiregionkeytype":
		if q.MultiRegion {
			return policy.One("PRIMARY"), true
		}
	}
	return bypassCondition(name, q.BypassPolicyLockoutSafetyCheck)
}

func deletionConditions(f *gate.Facts, name string) (policy.Values, bool) {
	if q, ok := f.Message.(*kms.ScheduleKeyDeletionRequest); ok &&
		name == "kms:schedulekeydeletionpendingwindowindays" {
		return policy.One(strconv.Itoa(gate.OrElse(q.PendingWindowInDays, defaultWindowDays))), true
	}
	return unusedDaysCondition(f, name)
}

// unusedDaysCondition supplies the condition key kms:TrailingDaysWithoutKeyUsage, the number of whole days since the
// key may last have been used. The value is 0 if a member does not respond. A policy that requires a minimum number
// of days then denies the request. Asking all members is slow, so the condition key is available only for operations
// such as DisableKey and ScheduleKeyDeletion.
func unusedDaysCondition(f *gate.Facts, name string) (policy.Values, bool) {
	if name != "kms:trailingdayswithoutkeyusage" || f.Key == nil {
		return policy.Values{}, false
	}
	r := f.Request
	u, silent, err := clusterUsage(r, f.Key)
	if err != nil {
		f.Err = err
		return f.Cache(name, policy.Values{}, false)
	}
	last := max(trackedSince(r, f.Key, usesLostUntil(r)), lastUseTime(u))
	days := max(0, r.LogNow()-last) / dayMillis
	if _, _, err := r.View.Usage(f.Key); err != nil || silent > 0 { // Assume that unknown usage was recent.
		days = 0
	}
	return f.Cache(name, policy.One(strconv.FormatInt(days, 10)), true)
}

// Metadata returns the response that describes key k.
func Metadata(r *gate.Request, k *kms.Key) *kms.KeyAnswer {
	now := r.LogNow()
	state := r.View.KeyState(k, now)
	m := kms.KeyMetadata{
		KeyID:       k.ID,
		ARN:         kms.ARN(r.Partition, k.Scope, "key/"+k.ID),
		AccountID:   k.Scope.Account,
		Region:      k.Scope.Region,
		KeyState:    state,
		Enabled:     state == kms.StateEnabled,
		KeySpec:     k.Spec,
		KeyUsage:    k.Usage,
		Origin:      k.Origin,
		KeyManager:  k.Manager(),
		Description: k.Description,
		MultiRegion: k.MultiRegion != nil,
		CreatedAt:   kms.Time(k.Created),

		MinDecryptionVersion: k.MinDecryption,
		MinEncryptionVersion: k.MinEncryption,
		RotatedAfterMove:     k.Moved() && k.Newest().Vault == nil,
		OwnMinimums:          k.Transit != nil && k.Transit.OwnMinimums,
	}
	if spec, known := k.Spec.Spec(); known {
		switch k.Usage {
		case kms.EncryptDecrypt:
			m.EncryptionAlgorithms = spec.Encryption
		case kms.SignVerify:
			m.SigningAlgorithms = spec.Signing
		case kms.GenerateVerifyMac:
			m.MacAlgorithms = spec.Mac
		case kms.KeyAgreement:
			m.KeyAgreementAlgorithms = spec.Agreement
		case kms.EncapsulateDecapsulate:
			m.EncapsulationAlgorithms = spec.Encapsulation
		}
	}
	if k.External != nil {
		m.CustomKeyStoreID, m.XksKeyID = k.External.Store, k.External.ID
	} else if k.Spec == kms.SymmetricDefault {
		m.CurrentKeyMaterialID, m.CurrentKeyVersion = k.Current().ID, int(k.Current().Version)
	}
	switch state {
	case kms.StatePendingDeletion:
		m.DeletionDate = kms.When(k.Deletion)
		m.NeedsApproval = r.View.ShowsUnapproved(r.View.KeyDeletion(k), k.Note)
	case kms.StatePendingReplicaDeletion:
		m.PendingDeletionWindowInDays = k.Window
	}
	describeExpiry(&m, k, now)
	describeVersions(&m, k)
	if k.MultiRegion != nil {
		m.MultiRegionConfiguration = multiRegion(r, k)
	}
	return &kms.KeyAnswer{Key: m}
}

// describeExpiry sets the expiration fields of m for a key with imported material. ValidTo is the earliest expiry of
// any material that is still present.
func describeExpiry(m *kms.KeyMetadata, k *kms.Key, now int64) {
	if k.Origin != kms.OriginExternal {
		return
	}
	some, first := false, int64(0)
	for i := range k.Materials {
		if one := &k.Materials[i]; isMaterialUsable(one, now) {
			some = true
			if one.Expires > 0 && (first == 0 || one.Expires < first) {
				first = one.Expires
			}
		}
	}
	switch {
	case first > 0:
		m.ExpirationModel, m.ValidTo = kms.MaterialExpires, kms.When(first)
	case some:
		m.ExpirationModel = kms.MaterialDoesNotExpire
	}
}

func checkCreateKey(r *gate.Request, q *kms.CreateKeyRequest) error {
	if err := checkKeyStoreFields(q); err != nil {
		return err
	}
	spec, usage, origin, err := specUsageAndOrigin(q)
	r.Note("keySpec", string(spec))
	r.Note("keyUsage", string(usage))
	r.Note("origin", string(origin))
	return err
}

// specUsageAndOrigin returns the key spec, usage and origin that q asks for, with the defaults of AWS KMS applied.
func specUsageAndOrigin(q *kms.CreateKeyRequest) (kms.KeySpec, kms.KeyUsage, kms.Origin, error) {
	name, usage, origin := q.KeySpec, q.KeyUsage, q.Origin
	if name == "" {
		name = kms.SymmetricDefault
	}
	if origin == "" {
		origin = kms.OriginAWSKMS
	}
	if name == kms.SM2 {
		return name, usage, origin, gate.CheckSupportedValue(string(name))
	}
	spec, _ := name.Spec()
	if usage == "" {
		if name != kms.SymmetricDefault {
			return name, usage, origin, validate.Errorf(kms.CodeValidation,
				"You must specify a {KeyUsage} value for all KMS keys except for symmetric encryption keys.")
		}
		usage = kms.EncryptDecrypt
	}
	switch {
	case !spec.Serves(usage):
		return name, usage, origin, validate.Errorf(kms.CodeValidation,
			"{KeyUsage} %s is not compatible with {KeySpec} %s", usage, name)
	case origin == kms.OriginExternal && !spec.Importable:
		return name, usage, origin, kms.Errorf(kms.CodeUnsupported, "Key material of key spec %s cannot be imported.", name)
	}
	return name, usage, origin, material.CheckSupported(name)
}

func createKey(r *gate.Request, q *kms.CreateKeyRequest) (*gate.Change, error) {
	return createKeyWith(r, q, nil)
}

func createKeyWith(r *gate.Request, q *kms.CreateKeyRequest, transit *kms.Transit) (*gate.Change, error) {
	if err := allowCreateKey(r); err != nil {
		return nil, err
	}
	k, err := newKey(r, q)
	if err != nil {
		return nil, err
	}
	k.Transit = transit
	if err := allowTagNewKey(r, k, gate.Facts{Tags: q.Tags}); err != nil {
		return nil, err
	}
	stored, err := newPolicy(r, k, q.Policy, nil, q.BypassPolicyLockoutSafetyCheck)
	if err != nil {
		return nil, err
	}
	c := &gate.Change{Event: "key.created"}
	if k.Origin == kms.OriginExternalKeyStore {
		k.External = &kms.ExternalKey{Store: q.CustomKeyStoreID, ID: q.XksKeyID}
		if err := checkExternalKey(r, *k.External); err != nil {
			return nil, err
		}
	}
	if err := writePolicy(r, c, k, "", stored); err != nil {
		return nil, err
	}
	if err := writeNewKey(r, c, k); err != nil {
		return nil, err
	}
	noteKeyResource(r, k)
	if q.AliasName != "" {
		if err := aliasNewKey(r, c, k, stored.Document, q.AliasName); err != nil {
			return nil, err
		}
	}
	c.Answer = Metadata(r, k)
	return c, nil
}

// newKey builds the metadata of a new key. The key gets its first material version, unless the material will be
// imported.
func newKey(r *gate.Request, q *kms.CreateKeyRequest) (*kms.Key, error) {
	spec, usage, origin, err := specUsageAndOrigin(q)
	if err != nil {
		return nil, err
	}
	id := uuid.NewV4()
	now := r.LogNow()
	k := &kms.Key{
		Schema: 1, Scope: r.Scope, ID: kms.KeyIDFromBytes(id),
		State: kms.StateEnabled, Spec: spec, Usage: usage, Origin: origin,
		Description: q.Description, Tags: q.Tags, Created: now, DefaultPolicy: true,
	}
	if q.MultiRegion {
		k.ID = kms.MultiRegionIDFromBytes(id)
		k.MultiRegion = &kms.MultiRegion{Primary: r.Scope.Region, Regions: []string{r.Scope.Region}}
	}
	if origin == kms.OriginExternal {
		k.State = kms.StatePendingImport
		return k, nil
	}
	k.Materials = []kms.Material{{Version: 1, ID: newMaterialID(), Created: now}}
	if k.Spec == kms.SymmetricDefault && r.NeedsTwoSites() { // See CheckArrived.
		k.Materials[0].WaitingSince = StartWaiting(r)
	}
	return k, nil
}

// allowCreateKey authorizes a CreateKey request or its replay. AWS lists aws:ResourceTag among the condition keys of
// this action, so policies see the request's tags as those of the key.
func allowCreateKey(r *gate.Request) error {
	tags := gate.FieldOf[map[string]string](r.Call.Request, "Tags")
	return r.Allow(&auth.Query{Resource: "*", ResourceAccount: r.Scope.Account}, gate.Facts{Tags: tags})
}

// allowTagNewKey checks that the caller may give a new key its tags. Identity policies decide, since the key has no
// policy yet.
func allowTagNewKey(r *gate.Request, k *kms.Key, f gate.Facts) error {
	if len(k.Tags) == 0 {
		return nil
	}
	f.Region = k.Scope.Region
	return r.Allow(&auth.Query{Action: "kms:TagResource", Resource: kms.ARN(r.Partition, k.Scope, "key/"+k.ID),
		ResourceAccount: k.Scope.Account}, f)
}

// newMaterialID returns 64 random hex digits.
func newMaterialID() string {
	var id [32]byte
	rand.Read(id[:])
	return hex.EncodeToString(id[:])
}

// writeNewKey writes a new key, enforcing the account's key limit. It also generates and writes the key's material,
// unless the material is imported or the key is a replica key.
func writeNewKey(r *gate.Request, c *gate.Change, k *kms.Key) error {
	ids := r.View.IDs()
	keys := ids.KeysOf(k.Scope.Account)
	if k.Managed != SecretsAlias { // Other managed keys, which nobody can delete, may have filled the account.
		if err := r.RequireBelow(keys, limits.Keys, "The account"); err != nil {
			return err
		}
	}
	if err := writeKey(r, c, k); err != nil {
		return err
	}
	if k.Origin == kms.OriginExternal || k.Replica() {
		return nil
	}
	plain, err := r.Generate(k.Spec)
	if err != nil {
		return err
	}
	return writeMaterial(r, c, k, k.Current(), kms.Sensitive(plain))
}

// writeKey adds the write of a key's record to c. It limits the size of the description and tags in bytes, so that the
// key's records in all regions fit into one transaction. Only non-ASCII text, or a key in more than four regions, can
// reach this limit.
func writeKey(r *gate.Request, c *gate.Change, k *kms.Key) error {
	highest := maxKeyText
	if k.MultiRegion != nil {
		highest = min(highest, maxKeyTextAllRegions/len(k.MultiRegion.Regions))
	}
	if limits.KeyTextBytes(k) > highest && !k.Destroying {
		return kms.Errorf(kms.CodeLimitExceeded,
			"The description and tags of this key can total at most %d bytes in UTF-8.", highest)
	}
	if err := checkRoom(r, k); err != nil {
		return err
	}
	ids := r.View.IDs()
	return c.Put(r, ids.Key(k.Scope, k.ID), k, ids.ScopesOfKey(k)...)
}

// writeMaterial writes the record for one version of a key's material.
func writeMaterial(r *gate.Request, c *gate.Change, k *kms.Key, m kms.Material, plain kms.Sensitive) error {
	raw, err := kms.KeyIDBytes(k.ID)
	if err != nil {
		return err
	}
	return c.Put(r, r.View.IDs().Material(m.ID), &catalog.Material{Schema: 1, KeyID: raw, Version: m.Version, Plain: plain})
}

// noteKeyResource adds a newly created key to the resources of the audit record. An existing key was already added when
// it was looked up.
func noteKeyResource(r *gate.Request, k *kms.Key) {
	if !r.HasResource() {
		r.NoteResource(kms.ARN(r.Partition, k.Scope, "key/"+k.ID), gate.TypeKey)
	}
}

// replayedKey returns the current state of the key that an earlier request created or changed. For a deleted key, it
// returns the last state.
func replayedKey(r *gate.Request, rs *gate.Records) (*kms.Key, error) {
	k, err := gate.Record[kms.Key](rs, fsm.KindKey)
	if err != nil {
		return nil, err
	}
	if r.Op == kms.OpCreateKey {
		err = allowCreateKey(r)
	} else {
		_, err = r.UseKey(kms.KeyRef{ID: k.ID, Scope: k.Scope}, r.Op.Action, nil)
	}
	if err != nil {
		return nil, err
	}
	noteKeyResource(r, k)
	return k, nil
}

var replayKey = gate.Replay(replayedKey, Metadata)

// DescribeKey returns a key's metadata and, for callers in the key's account, its recent usage.
func DescribeKey(r *gate.Request, _ *kms.DescribeKeyRequest) (any, error) {
	k, err := r.UseKey(r.Key, r.Op.Action, nil)
	if err != nil {
		return nil, err
	}
	answer := Metadata(r, &k.Key)
	u, err := knownUsage(r, k)
	if err != nil {
		return nil, err
	}
	if k.Scope.Account == r.Scope.Account { // Other accounts must not learn who uses the key.
		answer.Key.LastUse, answer.Key.RecentCallers = lastUse(r, u), useEntries(r, u.Callers)
	}
	return answer, nil
}

// beginKeyChange finds the request's key, authorizes the operation, and checks that the key's state allows it. It
// returns the key and an empty change. It rejects managed keys (alias/aws/NAME), which callers may only rotate, as they
// must after a leak. The AWS API refuses that too, as AWS does.
func beginKeyChange(r *gate.Request, event string) (*catalog.Key, *gate.Change, error) {
	k, err := r.UseKey(r.Key, r.Op.Action, nil)
	if err != nil {
		return nil, nil, err
	}
	if k.Managed != "" && (r.Op != kms.OpRotateKeyOnDemand || r.Call.Door == gate.AWSDoor) {
		return nil, nil, kms.Errorf(kms.CodeAccessDenied, "User: %s is not authorized to perform: %s on resource: %s "+
			"because the key is managed: it belongs to %s and cannot be modified.",
			r.Principal.ARN, r.Op.Action, k.ARN, k.Managed)
	}
	if err := kms.CheckState(r.Op.States, k.State, k.ARN); err != nil {
		return nil, nil, err
	}
	return k, &gate.Change{Event: event}, nil
}

// finishKeyChange writes the modified key. The response defaults to the key's metadata.
func finishKeyChange(r *gate.Request, c *gate.Change, k *kms.Key) (*gate.Change, error) {
	if c.Answer == nil {
		c.Answer = Metadata(r, k)
	}
	return c, writeKey(r, c, k)
}

// setState returns a handler that moves a key between Enabled and Disabled. The key is written even if it seems to be
// in that state already, because this node's copy of the key may be outdated.
func setState(to kms.KeyState, event string) func(*gate.Request, *kms.KeyRequest) (*gate.Change, error) {
	return func(r *gate.Request, _ *kms.KeyRequest) (*gate.Change, error) {
		k, c, err := beginKeyChange(r, event)
		if err != nil {
			return nil, err
		}
		changed := k.Key
		changed.State = to
		return finishKeyChange(r, c, &changed)
	}
}

func updateDescription(r *gate.Request, q *kms.UpdateKeyDescriptionRequest) (*gate.Change, error) {
	k, c, err := beginKeyChange(r, "key.described")
	if err != nil {
		return nil, err
	}
	changed := k.Key
	changed.Description = q.Description
	return finishKeyChange(r, c, &changed)
}

const (
	dayMillis         = 24 * 60 * 60 * 1000 // ms
	defaultWindowDays = 30                  // default waiting period of a key deletion
)

// scheduleDeletion makes a key unusable now and lets the scheduler destroy it after the waiting period. For a primary
// key, the period starts when its last replica key is destroyed. The key's usage is gathered from all members and
// stored in the same transaction, so both this response and later descriptions show who used the key.
func scheduleDeletion(r *gate.Request, q *kms.ScheduleKeyDeletionRequest) (*gate.Change, error) {
	k, c, err := beginKeyChange(r, "key.deletion_scheduled")
	if err != nil {
		return nil, err
	}
	if err := checkNoSecrets(r, k); err != nil {
		return nil, err
	}
	window := gate.OrElse(q.PendingWindowInDays, defaultWindowDays)
	changed := k.Key
	changed.State, changed.Window = kms.StatePendingDeletion, int32(window)
	changed.Deletion, changed.Note = waitPeriodEnd(r, changed.Window), r.DeletionNote()
	if k.Primary() && len(k.MultiRegion.Regions) > 1 {
		changed.State, changed.Deletion = kms.StatePendingReplicaDeletion, 0
	}
	u, _, err := clusterUsage(r, k)
	if err != nil {
		return nil, err
	}
	if err := writeUsage(r, c, k, u); err != nil {
		return nil, err
	}
	c.Answer = deletionAnswer(r, &changed, u)
	return finishKeyChange(r, c, &changed)
}

// checkNoSecrets rejects the deletion of a key under which secrets are encrypted. Normally, failing requests during the
// waiting period reveal that a key is still needed. But a secret might go unread for that whole period. A database, for
// example, reads its secret only at startup.
func checkNoSecrets(r *gate.Request, k *catalog.Key) error {
	values := r.View.IDs().SecretValuesUnder(k.Scope, k.ID)
	if r.View.Members(values) > 0 {
		return kms.Errorf(kms.CodeInvalidState, "%s cannot be deleted while secrets are encrypted under it; "+
			"'lockstep secret list --key %s' lists them. Disabling the key blocks access to them without "+
			"deleting data.", k.ARN, k.ID)
	}
	return nil
}

func deletionAnswer(r *gate.Request, k *kms.Key, u kms.Usage) *kms.KeyAnswer {
	answer := Metadata(r, k)
	answer.Key.PendingDeletionWindowInDays = k.Window
	answer.Key.LastUse, answer.Key.RecentCallers = lastUse(r, u), useEntries(r, u.Callers)
	return answer
}

// replayDeletion responds to a retried ScheduleKeyDeletion, with the usage that the original request stored.
func replayDeletion(r *gate.Request, rs *gate.Records) (any, error) {
	k, err := replayedKey(r, rs)
	if err != nil {
		return nil, err
	}
	var u kms.Usage
	if written, err := gate.Record[kms.Usage](rs, fsm.KindUsage); err == nil {
		u = *written
	} else if kms.CodeOf(err) == kms.CodeSealed {
		// Only a sealed node fails the request. Any other error means that the key was never used or that its usage
		// record is unreadable, and the response then shows no usage.
		return nil, err
	}
	return deletionAnswer(r, k, u), nil
}

// cancelDeletion cancels a scheduled deletion and leaves the key disabled. This works as long as the key still has its
// material, even after the deletion date.
func cancelDeletion(r *gate.Request, _ *kms.KeyRequest) (*gate.Change, error) {
	k, c, err := beginKeyChange(r, "key.deletion_cancelled")
	if err != nil {
		return nil, err
	}
	if err := checkMaterialLeft(r, k); err != nil {
		return nil, err
	}
	return finishKeyChange(r, c, WithoutDeletion(k.Key))
}

// WithoutDeletion returns k as it is once its deletion is cancelled.
func WithoutDeletion(k kms.Key) *kms.Key {
	k.State = k.AfterCancel()
	k.Window, k.Deletion, k.Destroying, k.Note = 0, 0, false, nil
	return &k
}

func listKeys(r *gate.Request, q *kms.ListRequest) (any, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	p, err := paging.Of(r, q.Marker, q.Limit, 100)
	if err != nil {
		return nil, err
	}
	var after [16]byte
	copy(after[:], p.After)
	shown, next := paging.Cut(p, r.View.Keys(r.Scope, after, p.ReadLimit), func(k *catalog.Key) string {
		return string(k.Raw[:])
	})
	return &kms.ListKeysAnswer{NextMarker: next,
		Keys: paging.Each(shown, func(k *catalog.Key) kms.KeyEntry { return kms.KeyEntry{KeyID: k.ID, ARN: k.ARN} })}, nil
}
