package keys

import (
	"slices"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/validate"
)

// A multi-Region key consists of one key in each of several served regions, all with the same id and the same material
// records. Each regional key has its own state, policy, aliases, grants, tags and description. A change to a shared
// property writes all regional keys in one transaction.

func regionHandlers(all map[*kms.Operation]*gate.Handler) {
	all[kms.OpReplicateKey] = gate.Write(nil, replicateKey, replayReplicate, gate.Grows,
		gate.RequestConditions(replicateConditions), gate.AuditResponse(replicateAudit))
	all[kms.OpUpdatePrimaryRegion] = gate.Write(nil, updatePrimaryRegion, replayKey,
		gate.ConditionKey("kms:primaryregion", func(q *kms.UpdatePrimaryRegionRequest) string {
			return q.PrimaryRegion
		}))
}

func replicateConditions(_ *gate.Facts, q *kms.ReplicateKeyRequest, name string) (policy.Values, bool) {
	if name == "kms:replicaregion" {
		return gate.One(q.ReplicaRegion)
	}
	return bypassCondition(name, q.BypassPolicyLockoutSafetyCheck)
}

func replicateAudit(_ *gate.Request, a *kms.ReplicateKeyAnswer) []audit.Pair {
	return []audit.Pair{audit.Members("replicaKeyMetadata", keyMetadataAudit(&a.Key)...)}
}

// multiRegion returns the configuration of a multi-Region key: its primary key and its replica keys.
func multiRegion(r *gate.Request, k *kms.Key) *kms.MultiRegionConfiguration {
	in := func(region string) kms.RegionalKey {
		s := kms.Scope{Account: k.Scope.Account, Region: region}
		return kms.RegionalKey{ARN: kms.ARN(r.Partition, s, "key/"+k.ID), Region: region}
	}
	m := &kms.MultiRegionConfiguration{MultiRegionKeyType: "REPLICA", PrimaryKey: in(k.MultiRegion.Primary), ReplicaKeys: []kms.RegionalKey{}}
	if k.Primary() {
		m.MultiRegionKeyType = "PRIMARY"
	}
	for _, region := range k.MultiRegion.Regions {
		if region != k.MultiRegion.Primary {
			m.ReplicaKeys = append(m.ReplicaKeys, in(region))
		}
	}
	return m
}

// keysInOtherRegions returns a multi-Region key's counterparts in the other regions.
func keysInOtherRegions(r *gate.Request, k *catalog.Key) ([]*catalog.Key, error) {
	if k.MultiRegion == nil {
		return nil, nil
	}
	var all []*catalog.Key
	for _, region := range k.MultiRegion.Regions {
		if region == k.Scope.Region {
			continue
		}
		other, err := r.View.Key(kms.Scope{Account: k.Scope.Account, Region: region}, k.Raw)
		if err != nil {
			return nil, gate.NotFound(err, "The key in region %s does not exist.", region)
		}
		all = append(all, other)
	}
	return all, nil
}

// primaryOf returns the primary key of a replica key, or nil for any other key.
func primaryOf(r *gate.Request, k *catalog.Key) (*catalog.Key, error) {
	if !k.Replica() {
		return nil, nil
	}
	primary, err := r.View.Key(kms.Scope{Account: k.Scope.Account, Region: k.MultiRegion.Primary}, k.Raw)
	return primary, gate.NotFound(err, "The primary key does not exist.")
}

// beginPrimaryKeyChange is like beginKeyChange, but the key must be the primary key of a multi-Region key.
func beginPrimaryKeyChange(r *gate.Request, event string) (*catalog.Key, *gate.Change, error) {
	k, c, err := beginKeyChange(r, event)
	if err == nil && !k.Primary() {
		err = kms.Errorf(kms.CodeUnsupported, "%s is not a multi-region primary key.", k.ARN)
	}
	return k, c, err
}

func parseRegion(r *gate.Request, member, region string) error {
	switch {
	case region == "":
		return validate.Refusal(member, "not be null")
	case !slices.Contains(r.Regions(), region):
		return kms.Errorf(kms.CodeValidation, "The region %s is not served.", kms.Printable(region))
	}
	r.Note(member, region)
	return nil
}

// replicateKey creates a replica key. As at AWS, imported material must be imported separately into the replica key.
func replicateKey(r *gate.Request, q *kms.ReplicateKeyRequest) (*gate.Change, error) {
	k, c, err := beginPrimaryKeyChange(r, "key.replicated")
	if err != nil {
		return nil, err
	}
	s := kms.Scope{Account: k.Scope.Account, Region: q.ReplicaRegion}
	if err := r.AllowIn(s.Region, "kms:CreateKey"); err != nil {
		return nil, err
	}
	if slices.Contains(k.MultiRegion.Regions, q.ReplicaRegion) || r.View.Has(r.View.IDs().Key(s, k.ID)) {
		return nil, kms.Errorf(kms.CodeAlreadyExists, "The region %s already has a key %s.", q.ReplicaRegion, k.ID)
	}
	if len(k.MultiRegion.Regions) >= limits.KeyRegions.Max {
		return nil, limits.KeyRegions.Errorf("The key %s is in %d regions, which is the limit.", k.ARN,
			limits.KeyRegions.Max)
	}
	replica := replicaOf(&k.Key)
	replica.Scope, replica.Created = s, r.LogNow()
	replica.Description, replica.Tags = q.Description, q.Tags
	regions := append(slices.Clone(k.MultiRegion.Regions), q.ReplicaRegion)
	slices.Sort(regions)
	together := &kms.MultiRegion{Primary: k.Scope.Region, Regions: regions}
	replica.MultiRegion = together
	if err := allowTagNewKey(r, &replica, gate.Facts{}); err != nil {
		return nil, err
	}
	stored, err := newPolicy(r, &replica, q.Policy, nil, q.BypassPolicyLockoutSafetyCheck)
	if err != nil {
		return nil, err
	}
	if err := writePolicy(r, c, &replica, "", stored); err != nil {
		return nil, err
	}
	if err := writeNewKey(r, c, &replica); err != nil {
		return nil, err
	}
	if err := writeMultiRegion(r, c, k, together); err != nil {
		return nil, err
	}
	c.Answer = replicaAnswer(r, &replica, stored.Document)
	return c, nil
}

// replicaOf returns a new replica key with the fields that it takes from its primary key.
func replicaOf(k *kms.Key) kms.Key {
	replica := kms.Key{
		Schema: 1, ID: k.ID, State: kms.StateEnabled, Spec: k.Spec, Usage: k.Usage, Origin: k.Origin,
		DefaultPolicy: true, Materials: slices.Clone(k.Materials), Merged: slices.Clone(k.Merged),
		MinDecryption: k.MinDecryption, MinEncryption: k.MinEncryption,
	}
	if k.Origin == kms.OriginExternal {
		replica.State = kms.StatePendingImport
		for i := range replica.Materials {
			markNotImported(&replica.Materials[i])
		}
		for i := range replica.Merged {
			markNotImported(&replica.Merged[i])
		}
		if k.Announced != nil {
			announced := *k.Announced
			markNotImported(&announced)
			replica.Announced = &announced
		}
	}
	return replica
}

// markNotImported marks m as missing, so that it must be imported before it can be used. Missing material has no
// expiry.
func markNotImported(m *kms.Material) { m.Missing, m.Expires = true, 0 }

// writeMultiRegion stores a new multi-Region configuration in k and in all of k's existing counterparts.
func writeMultiRegion(r *gate.Request, c *gate.Change, k *catalog.Key, together *kms.MultiRegion) error {
	related, err := keysInOtherRegions(r, k)
	if err != nil {
		return err
	}
	for _, one := range append([]*catalog.Key{k}, related...) {
		changed := one.Key
		changed.MultiRegion = together
		if err := writeKey(r, c, &changed); err != nil {
			return err
		}
	}
	return nil
}

func replicaAnswer(r *gate.Request, k *kms.Key, document string) *kms.ReplicateKeyAnswer {
	return &kms.ReplicateKeyAnswer{Key: Metadata(r, k).Key, Policy: policyAnswer(r, k, document).Policy, Tags: k.Tags}
}

// replayReplicate builds the response to a retried ReplicateKey. The replica key is the first key record that the
// original request wrote.
func replayReplicate(r *gate.Request, rs *gate.Records) (any, error) {
	k, err := gate.Record[kms.Key](rs, fsm.KindKey)
	if err != nil {
		return nil, err
	}
	primary := kms.KeyRef{ID: k.ID}
	if _, err := r.UseKey(primary, r.Op.Action, nil); err != nil {
		return nil, err
	}
	return replicaAnswer(r, k, string(r.Call.Request.(*kms.ReplicateKeyRequest).Policy)), nil
}

// updatePrimaryRegion makes a replica key the primary key. The rotation settings move to the new primary key.
func updatePrimaryRegion(r *gate.Request, q *kms.UpdatePrimaryRegionRequest) (*gate.Change, error) {
	k, c, err := beginPrimaryKeyChange(r, "key.primary_moved")
	if err != nil {
		return nil, err
	}
	if q.PrimaryRegion == k.Scope.Region || !slices.Contains(k.MultiRegion.Regions, q.PrimaryRegion) {
		return nil, kms.Errorf(kms.CodeUnsupported, "%s has no replica key in region %s.", k.ARN, q.PrimaryRegion)
	}
	related, err := keysInOtherRegions(r, k)
	if err != nil {
		return nil, err
	}
	together := &kms.MultiRegion{Primary: q.PrimaryRegion, Regions: k.MultiRegion.Regions}
	former := k.Key
	former.MultiRegion, former.Rotation, former.OnDemand = together, nil, 0
	if err := writeKey(r, c, &former); err != nil {
		return nil, err
	}
	for _, one := range related {
		changed := one.Key
		changed.MultiRegion = together
		if one.Scope.Region == q.PrimaryRegion {
			if err := r.AllowKey(one, r.Op.Action, "", nil); err != nil {
				return nil, err
			}
			if err := kms.CheckState(r.Op.States, one.State, one.ARN); err != nil {
				return nil, err
			}
			changed.Rotation, changed.OnDemand = k.Rotation, k.OnDemand
		}
		if err := writeKey(r, c, &changed); err != nil {
			return nil, err
		}
	}
	c.Answer = Metadata(r, &former)
	return c, nil
}
