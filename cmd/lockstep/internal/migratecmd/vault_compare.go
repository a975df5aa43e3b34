package migratecmd

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/rand"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/listing"
	"github.com/lockstep-kms/lockstep/kms"
)

// This file finds out how the keys that have been moved differ from Vault's.

// vaultKeyDescription returns the description of a moved key, by which later runs recognize it.
func vaultKeyDescription(name, source string) string {
	if source != "" {
		name += " (" + source + ")"
	}
	return "Vault transit key " + name
}

func isMovedFrom(here *kms.KeyMetadata, name string) bool {
	return strings.HasPrefix(here.Description+" ", vaultKeyDescription(name, "")+" ")
}

func (o *vaultOutcome) differs(format string, args ...any) {
	o.Differences = append(o.Differences, fmt.Sprintf(format, args...))
}

// takesMinVersions reports whether a run raises a key's minimum versions to Vault's. A saved file may be out of date.
func (m *vaultMigration) takesMinVersions(here *kms.KeyMetadata) bool {
	return m.server != nil && !here.RotatedAfterMove && !here.OwnMinimums
}

// followMinVersions repeats the last import of a target with Vault's minimum versions, now that all versions are here.
func (m *vaultMigration) followMinVersions(ctx context.Context, k *vaultKey, t vaultTarget,
	last *kms.ImportKeyMaterialRequest, o *vaultOutcome) error {
	if t.isCopy {
		return nil
	}
	a, err := m.cluster.DescribeKey(ctx, &kms.DescribeKeyRequest{KeyID: t.id})
	if err != nil || !m.takesMinVersions(&a.Key) || k.minVersionDifferences(&a.Key, higherInVault) == nil {
		return err
	}
	last.Vault.Follow = true
	if _, err := m.cluster.ImportKeyMaterial(ctx, last); err != nil {
		o.differs("The minimum versions of %s could not be copied from Vault: %s", t.alias, cli.OneLine(err))
	} else {
		o.addNote("%s now has min_decryption_version %d and min_encryption_version %d.", t.alias,
			max(1, k.MinDecryption, a.Key.MinDecryptionVersion), max(k.MinEncryption, a.Key.MinEncryptionVersion))
	}
	return nil
}

// The directions in which a minimum version can differ.
const (
	lowerInVault  = -1
	higherInVault = 1
)

func (k *vaultKey) minVersionDifferences(here *kms.KeyMetadata, sign int) (all []string) {
	const format = "min_%s_version is %d in Vault, and %d in Lockstep."
	if theirs, ours := max(1, k.MinDecryption), max(1, here.MinDecryptionVersion); cmp.Compare(theirs, ours) == sign {
		all = append(all, fmt.Sprintf(format, "decryption", theirs, ours))
	}
	if theirs, ours := k.MinEncryption, here.MinEncryptionVersion; cmp.Compare(theirs, ours) == sign {
		all = append(all, fmt.Sprintf(format, "encryption", theirs, ours))
	}
	return all
}

// compareState names the ways in which a key here answers otherwise than Vault's, apart from missing versions.
func (m *vaultMigration) compareState(ctx context.Context, k *vaultKey, t vaultTarget, here *kms.KeyMetadata,
	o *vaultOutcome) {
	higher, lower := k.minVersionDifferences(here, higherInVault), k.minVersionDifferences(here, lowerInVault)
	switch {
	case m.server == nil:
		o.Notes = slices.Concat(o.Notes, higher, lower)
	case m.dryRun && !m.verify && m.takesMinVersions(here):
		o.Notes = append(o.Notes, higher...)
		o.Differences = append(o.Differences, lower...)
	default:
		o.Differences = slices.Concat(o.Differences, higher, lower)
	}
	if m.server == nil {
		return
	}
	if here.KeyState == kms.StateDisabled {
		o.differs("The key is disabled in Lockstep.")
	}
	if here.RotatedAfterMove || slices.ContainsFunc(here.MovedVersions, func(n int) bool { return n > k.Latest }) {
		o.differs("The key has a newer version in Lockstep than in Vault.")
	}
	for _, n := range here.MovedVersions {
		if k.isSymmetric() || n >= k.firstVersion(m.copyRetiredVersions) {
			continue
		}
		alias := fmt.Sprintf("%s-v%d", t.alias, n)
		a, err := m.cluster.DescribeKey(ctx, &kms.DescribeKeyRequest{KeyID: alias})
		if err == nil && isMovedFrom(&a.Key, k.Name) && a.Key.KeyState == kms.StateEnabled {
			o.differs("Vault has retired version %d, which still works in Lockstep as a separate key. To disable "+
				"that key: 'lockstep key disable %s'", n, alias)
		}
	}
}

// verifyKey compares the material of one version without an export. That suffices, since a run adds versions only to a
// key whose other versions are Vault's.
func (m *vaultMigration) verifyKey(ctx context.Context, k *vaultKey, t vaultTarget, o *vaultOutcome) error {
	if o.Moved > 0 {
		o.differs("Lockstep lacks %d of the key's versions.", o.Moved)
		o.Moved = 0
		return nil
	}
	if k.isSymmetric() {
		err := m.testDecrypt(ctx, k, t.alias, o)
		if err == nil && !o.Tested {
			o.differs("The key material could not be compared.")
		}
		return err
	}
	a, err := m.cluster.DescribeKey(ctx, &kms.DescribeKeyRequest{KeyID: t.id})
	if err != nil {
		return err
	}
	version, compare := cmp.Or(a.Key.PinnedVersion, k.Latest), m.samePublicKey
	if k.Type == vaultHMAC {
		compare = m.sameMAC
	}
	if k.Derived || version < max(k.MinDecryption, k.MinEncryption) { // Only Vault's API reaches the right version.
		o.addWarning("Only the version numbers were compared. A run without --verify compares their material.")
		return nil
	}
	if o.Tested, err = compare(ctx, k, t.id, version); err == nil && !o.Tested {
		return errors.New("the key has different material in Lockstep")
	}
	return err
}

func (m *vaultMigration) samePublicKey(ctx context.Context, k *vaultKey, id string, version int) (bool, error) {
	var data struct {
		Keys map[int]struct {
			Public string `json:"public_key"`
		}
	}
	if err := m.server.get(ctx, "keys/"+url.PathEscape(k.Name), &data); err != nil {
		return false, err
	}
	a, err := m.cluster.GetPublicKey(ctx, &kms.GetPublicKeyRequest{KeyID: id})
	if err != nil {
		return false, err
	}
	if block, _ := pem.Decode([]byte(data.Keys[version].Public)); block != nil {
		return bytes.Equal(block.Bytes, a.PublicKey), nil
	}
	raw, _ := base64.StdEncoding.DecodeString(data.Keys[version].Public) // Ed25519 keys come without a frame.
	return len(raw) == ed25519.PublicKeySize && bytes.HasSuffix(a.PublicKey, raw), nil
}

func (m *vaultMigration) sameMAC(ctx context.Context, k *vaultKey, id string, version int) (bool, error) {
	text := []byte(rand.Text())
	var data struct{ HMAC string }
	in := map[string]any{"input": text, "key_version": version}
	if err := m.server.call(ctx, http.MethodPut, "hmac/"+url.PathEscape(k.Name), in, &data); err != nil {
		return false, err
	}
	mac, _ := base64.StdEncoding.DecodeString(data.HMAC[strings.LastIndexByte(data.HMAC, ':')+1:])
	a, err := m.cluster.GenerateMac(ctx,
		&kms.GenerateMacRequest{KeyID: id, Message: text, MacAlgorithm: "HMAC_SHA_256"})
	return err == nil && hmac.Equal(a.Mac, mac), err
}

// nameRemovedKeys names the enabled keys of a mount that came from this Vault, and are not among its keys any more.
// They are not disabled, since programs may have encrypted under them here.
func (r *vaultRun) nameRemovedKeys(ctx context.Context, mount string, theirs []string) {
	if r.source == "" {
		return
	}
	q := &kms.ListAliasesRequest{}
	for page, err := range listing.Pages(&q.Marker, func(a *kms.ListAliasesAnswer) string { return a.NextMarker },
		func() (*kms.ListAliasesAnswer, error) { return r.cluster.ListAliases(ctx, q) }) {
		if err != nil {
			r.report.addGap("Could not check for keys that were removed from %s/ in Vault: %s", mount, cli.OneLine(err))
			return
		}
		for _, alias := range page.Aliases {
			in, name := kms.SplitMountedAlias(alias.AliasName)
			if in != mount || slices.Contains(theirs, name) ||
				strings.HasPrefix(alias.AliasName, kms.ManagedAliasPrefix) {
				continue
			}
			const text = "Key %s/%s no longer exists in Vault, but still works in Lockstep. To disable it: 'lockstep " +
				"key disable %s'"
			switch a, err := r.cluster.DescribeKey(ctx, &kms.DescribeKeyRequest{KeyID: alias.AliasName}); {
			case kms.CodeOf(err) == kms.CodeAccessDenied: // Whoever moves a key may describe it.
			case err != nil:
				r.report.addGap("%s could not be compared: %s", alias.AliasName, cli.OneLine(err))
			case a.Key.KeyState != kms.StateEnabled:
			case a.Key.Description == vaultKeyDescription(name, r.source):
				r.report.addDifference(text, mount, name, alias.AliasName)
			case a.Key.Description == vaultKeyDescription(name, ""):
				r.report.addGap("%s was migrated from Vault, but this Vault server has no such key.", alias.AliasName)
			}
		}
	}
}
