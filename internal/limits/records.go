package limits

import "github.com/lockstep-kms/lockstep/kms"

// A key's record lists all its versions. The record must stay so far below the limits on a record and a transaction
// that the key can always be disabled and deleted.
const (
	maxKeyBytes           = 120 << 10 // description, tags and versions
	maxKeyBytesAllRegions = 176 << 10 // the same, summed over all regions of a multi-Region key
	versionBytes          = 110       // upper bound for one kms.Material without its description and VaultForm
	vaultFormBytes        = 48
	waitingBytes          = 10
)

// KeyTextBytes returns the size of a key's description and tags.
func KeyTextBytes(k *kms.Key) int {
	return len(k.Description) + mapBytes(k.Tags)
}

// SpareKeyBytes returns by how much k's record may still grow. The result is negative if it is too large.
func SpareKeyBytes(k *kms.Key) int {
	spare := maxKeyBytes
	if k.MultiRegion != nil {
		spare = min(spare, maxKeyBytesAllRegions/len(k.MultiRegion.Regions))
	}
	for _, m := range k.AllMaterials() {
		if spare -= versionBytes + len(m.Description); m.Vault != nil {
			spare -= vaultFormBytes
		}
		if m.Waits() {
			spare -= waitingBytes
		}
	}
	return spare - KeyTextBytes(k)
}

// VersionsLeft returns how many more versions fit into k.
func VersionsLeft(k *kms.Key) int {
	return max(0, min(KeyVersions.Max-len(k.Materials), SpareKeyBytes(k)/versionBytes))
}

// OfKey returns the uses that a key's record shows. Only an enabled key needs room to rotate.
func OfKey(k *kms.Key) (all []Use) {
	if k.MultiRegion != nil {
		all = append(all, KeyRegions.Use(len(k.MultiRegion.Regions)))
	}
	count := len(k.Materials)
	if count < 2 || k.State != kms.StateEnabled {
		return all
	}
	// Only the AWS API is bound by the limit. More versions than it allows show that the key rotates in another way.
	if k.Rotation == nil && count <= Rotations.Max+1 {
		all = append(all, Rotations.Use(int(k.OnDemand)))
	}
	return append(all, VersionNumbers.Use(int(k.Materials[count-1].Version)),
		Use{Limit: KeyVersions, Used: int64(count), Max: int64(count + VersionsLeft(k))})
}

// OfSecret returns the uses that a secret's record shows. With max_versions, writes make their own room.
func OfSecret(s *kms.Secret) []Use {
	kept, highest := 0, 0
	for _, v := range s.Versions {
		highest = max(highest, v.Version)
		if !v.Destroyed && s.MaxVersions == 0 {
			kept++
		}
	}
	return []Use{SecretVersions.Use(kept), VersionNumbers.Use(highest)}
}

// OfIdentity returns the uses that an identity's record shows.
func OfIdentity(i *kms.Identity) []Use {
	all := append(IdentitySize(i), UserGroups.Use(len(i.Groups)), AttachedPolicies.Use(len(i.Attached)))
	if i.KMIP != nil {
		all = append(all, KMIPCertificates.Use(len(i.KMIP.Certificates)))
	}
	return all
}

// IdentitySize returns the uses of the limits on the size of an identity's record.
func IdentitySize(i *kms.Identity) []Use {
	inline := mapBytes(i.Inline)
	return []Use{InlinePolicies.Use(len(i.Inline)), InlineBytes.Use(inline),
		IdentityBytes.Use(inline + mapBytes(i.Tags) + mapBytes(i.ClaimTags) + len(i.Trust))}
}

// Outgrown returns the size limit beyond which an identity has grown since IdentitySize returned before, or nil.
func Outgrown(before []Use, i *kms.Identity) *Limit {
	for n, u := range IdentitySize(i) {
		if u.Used > max(u.Max, before[n].Used) {
			return u.Limit
		}
	}
	return nil
}

func mapBytes(m map[string]string) (n int) {
	for name, value := range m {
		n += len(name) + len(value)
	}
	return n
}
