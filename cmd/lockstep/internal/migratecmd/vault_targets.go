package migratecmd

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

// A transit key becomes one or more keys in the cluster, its targets. NAME has all versions. On request, each older
// version of an asymmetric or HMAC key is also the key NAME-vN, which is the only way for the REST and AWS APIs to
// reach it.

// vaultTarget is a key in the cluster and the range of versions to import into it.
type vaultTarget struct {
	alias                     string
	spec                      kms.KeySpec
	usage                     kms.KeyUsage
	firstVersion, lastVersion int
	material                  vaultVersions // nil if Vault will encrypt the material directly for the cluster
	hmacKeys                  vaultVersions // the HMAC keys that go with the material, if any
	isCopy                    bool          // another target has these versions too

	// These fields are set by findExisting.
	id      string // "" if the key does not exist yet
	present []int  // those of the versions that the key has already
}

// vaultHMACSuffix ends the name of the separate key for a transit key's HMAC keys.
const vaultHMACSuffix = "-hmac"

// makesHMACKey reports whether the HMAC keys of k become a separate key, which offers them to the other APIs.
func (m *vaultMigration) makesHMACKey(k *vaultKey) bool {
	return m.copyHMACKeys && k.Type != vaultHMAC && (m.server == nil || m.exportMethod != vaultByWrapping)
}

// makesVersionKeys reports whether older versions become keys of their own.
func (m *vaultMigration) makesVersionKeys() bool {
	return m.versionKeys && m.targetMount == kms.TransitMount
}

// planTargets returns the keys to create in the cluster for the transit key k. The first has k's name.
func (m *vaultMigration) planTargets(k *vaultKey) ([]vaultTarget, error) {
	t := vaultTarget{alias: m.alias(k.Name), spec: vaultSpecs[k.Type], usage: kms.SignVerify,
		firstVersion: k.firstVersion(m.copyRetiredVersions), lastVersion: k.Latest, material: k.Material}
	switch {
	case k.isSymmetric(), k.isRSA() && slices.Contains(m.rsaDecryptKeys, k.Name):
		t.usage = kms.EncryptDecrypt
	case k.Type == vaultHMAC:
		t.usage = kms.GenerateVerifyMac
	}
	if k.Type != vaultHMAC {
		t.hmacKeys = k.HMAC
	}
	all := m.withVersionKeys(k, t)
	if m.makesHMACKey(k) {
		all = append(all, m.withVersionKeys(k, vaultTarget{alias: m.alias(k.Name + vaultHMACSuffix), spec: kms.HMAC256,
			usage: kms.GenerateVerifyMac, firstVersion: t.firstVersion, lastVersion: k.Latest, material: k.HMAC})...)
	}
	for _, t := range all {
		if t.material == nil && m.server != nil {
			continue // The material is still in Vault.
		}
		for i := range t.lastVersion - t.firstVersion + 1 {
			if len(t.material[t.firstVersion+i]) == 0 {
				return nil, fmt.Errorf("the export or backup has no key material for "+
					"version %d of %s", t.firstVersion+i,
					t.alias)
			}
		}
	}
	return all, nil
}

// withVersionKeys returns t, followed by the targets for its older versions. A derived signing key gets none, since the
// other APIs cannot derive.
func (m *vaultMigration) withVersionKeys(k *vaultKey, t vaultTarget) []vaultTarget {
	all := []vaultTarget{t}
	if t.spec == kms.SymmetricDefault || k.Derived && t.usage == kms.SignVerify || !m.makesVersionKeys() {
		return all
	}
	for n := t.lastVersion - 1; n >= t.firstVersion; n-- {
		all = append(all, vaultTarget{alias: fmt.Sprintf("%s-v%d", t.alias, n), spec: t.spec, usage: t.usage,
			firstVersion: n, lastVersion: n, material: t.material, isCopy: true})
	}
	return all
}

// findTargets looks up the targets in the cluster, and returns those to import. A copy whose name is not free is left
// out, since no version is lost with it.
func (m *vaultMigration) findTargets(ctx context.Context, k *vaultKey, planned []vaultTarget, o *vaultOutcome) (
	found []vaultTarget, err error) {
	for i, t := range planned {
		if i > 0 && t.spec == found[0].spec {
			t.usage = found[0].usage
		}
		if err = kms.ValidateAliasName(t.alias); err != nil {
			err = fmt.Errorf("%w %s", err, vaultPrefixHint)
		} else if i > 0 {
			err = m.checkNameInVault(ctx, k.Name+strings.TrimPrefix(t.alias, planned[0].alias))
		}
		if err == nil {
			err = m.findExisting(ctx, k, &t)
		}
		switch {
		case err == nil:
			found = append(found, t)
		case t.isCopy && ctx.Err() == nil:
			o.addNote("Version %d is not copied to the separate key %s: %s", t.firstVersion, t.alias, cli.OneLine(err))
		default:
			return nil, err
		}
	}
	return found, nil
}

// checkNameInVault refuses the name of a further target if Vault has a key of that name, whose clients would get the
// wrong key here.
func (m *vaultMigration) checkNameInVault(ctx context.Context, name string) error {
	if _, err := m.describe(ctx, name); err == nil && (m.prefix == "" || slices.Contains(m.selectedNames, name)) {
		return fmt.Errorf("migrating this key creates an additional key, which would have the same name as the Vault "+
			"key %s. To avoid the conflict, migrate the original key separately, with its own --prefix", name)
	}
	return nil
}

// findExisting looks up the target t in the cluster, and sets its id and present. Unless a flag chose the usage of an
// RSA key, t takes the usage of the key that exists.
func (m *vaultMigration) findExisting(ctx context.Context, k *vaultKey, t *vaultTarget) error {
	a, err := m.cluster.DescribeKey(ctx, &kms.DescribeKeyRequest{KeyID: t.alias})
	if kms.CodeOf(err) == kms.CodeNotFound {
		return nil
	}
	if err != nil {
		return err
	}
	here := &a.Key
	if k.isRSA() && t.usage == kms.SignVerify && !slices.Contains(m.rsaSignKeys, k.Name) {
		t.usage = here.KeyUsage
	}
	if here.Origin != kms.OriginExternal || here.KeySpec != t.spec || here.KeyUsage != t.usage {
		return fmt.Errorf("%s points to another key in Lockstep (%s, %s, origin %s). %s",
			t.alias, here.KeySpec, here.KeyUsage,
			here.Origin, vaultPrefixHint)
	}
	if here.KeyState == kms.StatePendingDeletion {
		return fmt.Errorf("%s is pending deletion in Lockstep. %s", t.alias, vaultPrefixHint)
	}
	moved, isEmpty := here.MovedVersions, here.KeyState == kms.StatePendingImport && here.MovedVersions == nil
	// Vault may have retired all versions that are here. The description then tells that it is the same key.
	isRetired := m.source != "" && here.Description == vaultKeyDescription(k.Name, m.source) &&
		len(moved) > 0 && slices.Max(moved) < t.firstVersion
	t.id = here.KeyID
	t.present = slices.DeleteFunc(moved, func(n int) bool { return n < t.firstVersion || n > t.lastVersion })
	if len(t.present) > 0 || isEmpty || isRetired {
		return nil
	}
	return fmt.Errorf("%s in Lockstep has none of the Vault key's versions, so it may be another key with the same "+
		"name. %s", t.alias, vaultPrefixHint)
}

// noteLayout adds notes about where the versions of k are in the cluster, and about what they can be used for.
func (m *vaultMigration) noteLayout(k *vaultKey, targets []vaultTarget, o *vaultOutcome) {
	t := targets[0]
	if slices.ContainsFunc(targets, func(t vaultTarget) bool { return t.isCopy }) {
		o.addNote("Each older version N is also a separate key that ends in -vN, for the REST and AWS APIs. The "+
			"state and minimum versions of %s do not affect those keys.", t.alias)
	}
	if k.firstVersion(m.copyRetiredVersions) < k.MinDecryption {
		o.addNote("Versions below %d are retired in Vault. They are copied, and can be used once you lower "+
			"min_decryption_version in Lockstep.", k.MinDecryption)
	}
	const oaep = "The key cannot decrypt with padding_scheme=pkcs1v15."
	switch {
	case !k.isRSA():
	case len(t.present) == 0:
		o.addNote("Through the Vault API, the key signs and decrypts. For the other APIs its "+
			"usage is %s. "+oaep, t.usage)
	default:
		o.addNote("The key's usage is %s. Through the Vault API, it signs and decrypts unless it was first migrated "+
			"below cluster level 3. In that case, copy it again with a --prefix. "+oaep, t.usage)
	}
}
