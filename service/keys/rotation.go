package keys

import (
	"cmp"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"strconv"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/paging"
)

func rotationHandlers(all map[*kms.Operation]*gate.Handler) {
	all[kms.OpEnableKeyRotation] = gate.Write(nil, enableRotation, gate.Replay(replayedKey, rotationAnswer),
		gate.RequestConditions(rotationConditions))
	all[kms.OpDisableKeyRotation] = gate.Write(nil, disableRotation, gate.Replay(replayedKey, rotationAnswer))
	all[kms.OpRotateKeyOnDemand] = gate.Write(nil, rotateOnDemand, replayKey, gate.Awaited)
	all[kms.OpGetKeyRotationStatus] = gate.Read(nil, rotationStatus)
	all[kms.OpListKeyRotations] = gate.Read(nil, listRotations)
}

func rotationConditions(_ *gate.Facts, q *kms.EnableKeyRotationRequest, name string) (policy.Values, bool) {
	return gate.When(name, "kms:rotationperiodindays",
		strconv.Itoa(gate.OrElse(q.RotationPeriodInDays, defaultRotationDays)))
}

// startSchedule returns the schedule s with its first period starting at the given time. It adds jitter of up to a day,
// and less for a short period, so that keys created together are not all rotated together.
func startSchedule(s kms.Rotation, from int64) *kms.Rotation {
	period := s.Interval().Milliseconds()
	s.Next = from + period + rand.Int64N(min(dayMillis, period/90))
	return &s
}

// keepingDate returns the schedule wanted, unless k has its period already. Otherwise a key whose settings are applied
// regularly would never rotate.
func keepingDate(k *catalog.Key, wanted *kms.Rotation) *kms.Rotation {
	if wanted != nil && k.Rotation.Interval() == wanted.Interval() {
		return k.Rotation
	}
	return wanted
}

// checkRotatable returns an error if the key does not support rotation. onDemand selects which kind is checked:
// on-demand rotation if true, and automatic rotation if false.
func checkRotatable(k *catalog.Key, onDemand bool) error {
	switch {
	case k.Spec != kms.SymmetricDefault:
		return kms.Errorf(kms.CodeUnsupported,
			"%s key spec is %s: only symmetric encryption keys can be rotated.", k.ARN, k.Spec).WithoutText()
	case k.ImportsRotations() && !onDemand, k.External != nil:
		return kms.Errorf(kms.CodeUnsupported, "%s origin is %s which is not valid for this operation.", k.ARN, k.Origin)
	case k.Replica():
		return kms.Errorf(kms.CodeUnsupported, "%s is not a multi-region primary key.", k.ARN)
	}
	return nil
}

func enableRotation(r *gate.Request, q *kms.EnableKeyRotationRequest) (*gate.Change, error) {
	period := int32(gate.OrElse(q.RotationPeriodInDays, defaultRotationDays))
	return setRotation(r, "key.rotation_enabled", startSchedule(kms.Rotation{Period: period}, r.LogNow()))
}

func disableRotation(r *gate.Request, _ *kms.KeyRequest) (*gate.Change, error) {
	return setRotation(r, "key.rotation_disabled", nil)
}

// setRotation writes a key's automatic rotation setting. A primary key holds the setting for all of its replica keys.
func setRotation(r *gate.Request, event string, to *kms.Rotation) (*gate.Change, error) {
	k, c, err := beginKeyChange(r, event)
	if err == nil {
		err = checkRotatable(k, false)
	}
	if err != nil {
		return nil, err
	}
	changed := k.Key
	changed.Rotation = keepingDate(k, to)
	c.Answer = rotationAnswer(r, &changed)
	if c, err = finishKeyChange(r, c, &changed); err != nil {
		return nil, err
	}
	return c, nil
}

// onDemandRotations counts the on-demand rotations through all APIs. Versions that came from Vault do not count.
func onDemandRotations(k *kms.Key) (n int) {
	for _, m := range k.Materials {
		if m.Rotation == kms.RotationOnDemand && m.Vault == nil {
			n++
		}
	}
	return max(n, int(k.OnDemand))
}

// rotationAnswer returns a key's rotation status. For a multi-Region key, the primary key's settings apply to all
// regions.
func rotationAnswer(r *gate.Request, k *kms.Key) *kms.KeyRotationStatusAnswer {
	answer := &kms.KeyRotationStatusAnswer{KeyID: kms.ARN(r.Partition, k.Scope, "key/"+k.ID),
		OnDemandRotations: onDemandRotations(k)}
	for _, m := range k.Materials {
		if m.Waits() {
			answer.WaitingVersion = int(m.Version)
		}
		if m.Waits() && m.Rotation == kms.RotationOnDemand {
			answer.OnDemandRotationStartDate = kms.When(m.Rotated)
		}
	}
	leaves := k.State == kms.StatePendingDeletion || k.State == kms.StatePendingReplicaDeletion
	if k.Rotation == nil || leaves || k.Spec != kms.SymmetricDefault { // Other keys change only for Vault's clients.
		return answer
	}
	answer.KeyRotationEnabled = true
	answer.RotationPeriodInDays = int(k.Rotation.Period)
	answer.NextRotationDate = kms.When(k.Rotation.Next)
	return answer
}

func rotationStatus(r *gate.Request, _ *kms.KeyRequest) (any, error) {
	k, err := r.UseKey(r.Key, r.Op.Action, nil)
	if err != nil {
		return nil, err
	}
	shown := k.Key
	if primary, err := primaryOf(r, k); err != nil {
		return nil, err
	} else if primary != nil {
		shown.Rotation, shown.OnDemand = primary.Rotation, primary.OnDemand
	}
	return rotationAnswer(r, &shown), nil
}

// rotateOnDemand gives the key a new current version. A key with imported material uses the material that was imported
// for this purpose (Key.Announced). Any other key gets random material. The date of the next automatic rotation does
// not change.
func rotateOnDemand(r *gate.Request, _ *kms.KeyRequest) (*gate.Change, error) {
	k, c, err := beginKeyChange(r, "key.rotated")
	if err == nil {
		err = checkRotatable(k, true)
	}
	if err != nil {
		return nil, err
	}
	if r.Call.Door == gate.AWSDoor && int(k.OnDemand) >= limits.Rotations.Max {
		return nil, limits.Rotations.Errorf("The on-demand rotations limit has been reached for the given keyId. "+
			"No more on-demand rotations can be performed for this key: %s", k.ARN)
	}
	return rotateNow(r, c, k)
}

// rotateNow completes a change that rotates k on demand.
func rotateNow(r *gate.Request, c *gate.Change, k *catalog.Key) (*gate.Change, error) {
	if onDemandRotations(&k.Key) >= limits.Rotations.Max {
		if err := r.CheckGrowth(); err != nil {
			return nil, err
		}
	}
	changed := k.Key
	if int(k.OnDemand) < limits.Rotations.Max && r.Call.Door == gate.AWSDoor {
		changed.OnDemand = k.OnDemand + 1
	}
	related, err := keysInOtherRegions(r, k)
	if err != nil {
		return nil, err
	}
	if err := rotate(r, c, k, &changed, related, kms.RotationOnDemand); err != nil {
		return nil, err
	}
	c.Answer = Metadata(r, &changed)
	return c, nil
}

// isMaterialUsable reports whether imported material is present and has not expired. It checks the expiry time itself
// because the scheduler may be late.
func isMaterialUsable(m *kms.Material, now int64) bool {
	return !m.Missing && (m.Expires == 0 || now < m.Expires)
}

// rotate adds a new version to a modified copy of k (the parameter changed) and to the related keys in other
// regions. It adds the writes for all of these keys to c.
func rotate(r *gate.Request, c *gate.Change, k *catalog.Key, changed *kms.Key, related []*catalog.Key, how kms.RotationType) error {
	if err := checkVersionFits(k, related); err != nil {
		return err
	}
	now := r.LogNow()
	m := kms.Material{ID: newMaterialID(), Created: now}
	if k.ImportsRotations() {
		if k.Announced == nil || !isMaterialUsable(k.Announced, now) {
			return kms.Errorf(kms.CodeInvalidState, "No available key material pending rotation for the key: %s.", k.ARN)
		}
		m = *k.Announced
	} else if err := assignVersion(r, k, &m); err != nil {
		return err
	}
	m.Rotated, m.Rotation, m.WaitingSince = now, how, StartWaiting(r)
	changed.Materials = withVersion(k.Materials, m)
	changed.Announced = nil
	if err := writeKey(r, c, changed); err != nil {
		return err
	}
	for _, other := range related {
		theirs := other.Key
		their := m
		if k.ImportsRotations() {
			if other.Announced == nil || !isMaterialUsable(other.Announced, now) || other.Announced.ID != m.ID {
				return kms.Errorf(kms.CodeInvalidState,
					"The key material pending rotation has not been imported into %s yet.", other.ARN)
			}
			their.Created, their.Expires, their.Description = other.Announced.Created, other.Announced.Expires, other.Announced.Description
		}
		theirs.Materials = withVersion(other.Materials, their)
		theirs.Announced = nil
		if err := writeKey(r, c, &theirs); err != nil {
			return err
		}
	}
	if k.ImportsRotations() {
		return nil
	}
	plain, err := r.Generate(k.Spec)
	if err != nil {
		return err
	}
	return writeMaterial(r, c, changed, m, kms.Sensitive(plain))
}

// assignVersion gives the new material m of k its version number.
func assignVersion(r *gate.Request, k *catalog.Key, m *kms.Material) (err error) {
	numbering := r.View.Numbering()
	m.Epoch = numbering.Epoch
	m.Version, err = numbering.NextOfKey(&k.Key, r.LogNow())
	return err
}

// withVersion returns a copy of a key's versions that ends with m. The others lose their epochs, which would take the
// room of further versions.
func withVersion(versions []kms.Material, m kms.Material) []kms.Material {
	versions = slices.Clone(versions)
	for i := range versions {
		versions[i].Epoch = 0
	}
	return append(versions, m)
}

// allMaterial is the value of IncludeKeyMaterial that lists all of a key's material. By default, ListKeyRotations lists
// only the material that came from a completed rotation.
const allMaterial = "ALL_KEY_MATERIAL"

func listRotations(r *gate.Request, q *kms.ListKeyRotationsRequest) (any, error) {
	k, err := r.UseKey(r.Key, r.Op.Action, nil)
	if err != nil {
		return nil, err
	}
	if k.Spec != kms.SymmetricDefault {
		return nil, kms.Errorf(kms.CodeUnsupported,
			"%s key spec is %s: only symmetric encryption keys can be rotated.", k.ARN, k.Spec)
	}
	p, err := paging.Of(r, q.Marker, q.Limit, 100)
	if err != nil {
		return nil, err
	}
	// position returns the sort key of a material. Material that was merged in from a diverged copy of the cluster
	// sorts after the key's own material of the same version.
	position := func(m kms.Material) string {
		at := string(binary.BigEndian.AppendUint32(nil, m.Version))
		if slices.Contains(k.Merged, m) {
			at += m.ID
		}
		return at
	}
	all := slices.DeleteFunc(k.AllMaterials(), func(m kms.Material) bool {
		return position(m) <= p.After || q.IncludeKeyMaterial != allMaterial && (m.Rotation == "" || m.Waits())
	})
	slices.SortFunc(all, func(a, b kms.Material) int { return cmp.Compare(position(a), position(b)) })
	shown, next := paging.Cut(p, all, position)
	answer := &kms.ListKeyRotationsAnswer{Rotations: make([]kms.RotationEntry, len(shown)), NextMarker: next}
	for i := range shown {
		answer.Rotations[i], err = rotationEntry(r, k, &shown[i])
		if err != nil {
			return nil, err
		}
	}
	return answer, nil
}

// rotationEntry describes one material of a key.
func rotationEntry(r *gate.Request, k *catalog.Key, m *kms.Material) (kms.RotationEntry, error) {
	e := kms.RotationEntry{KeyID: k.ARN, KeyMaterialID: m.ID, RotationDate: kms.When(m.Rotated), RotationType: m.Rotation, KeyMaterialState: "NON_CURRENT"}
	if k.External == nil {
		e.KeyVersion = int(m.Version)
	}
	switch {
	case k.Announced != nil && m.ID == k.Announced.ID:
		state, err := announcedState(r, k)
		if err != nil {
			return e, err
		}
		e.KeyMaterialState = state
	case m.ID == k.Current().ID:
		e.KeyMaterialState = "CURRENT"
	case m.Waits():
		e.KeyMaterialState = "PENDING_ROTATION"
	}
	if k.Origin != kms.OriginExternal || rotatedAfterMove(k, m.ID) {
		return e, nil
	}
	e.KeyMaterialDescription, e.ImportState = m.Description, "IMPORTED"
	switch {
	case !isMaterialUsable(m, r.LogNow()):
		e.ImportState = "PENDING_IMPORT"
	case m.Expires > 0:
		e.ExpirationModel, e.ValidTo = kms.MaterialExpires, kms.When(m.Expires)
	default:
		e.ExpirationModel = kms.MaterialDoesNotExpire
	}
	return e, nil
}

// announcedState returns the KeyMaterialState of the imported material that is waiting for the key's next rotation. The
// state tells whether the material still has to be imported in some region.
func announcedState(r *gate.Request, k *catalog.Key) (string, error) {
	related, err := keysInOtherRegions(r, k)
	if err != nil {
		return "", err
	}
	for _, other := range append(related, k) {
		if other.Announced == nil || !isMaterialUsable(other.Announced, r.LogNow()) {
			return "PENDING_MULTI_REGION_IMPORT_AND_ROTATION", nil
		}
	}
	return "PENDING_ROTATION", nil
}
