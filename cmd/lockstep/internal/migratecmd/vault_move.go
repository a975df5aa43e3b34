package migratecmd

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/keycmd"
	"github.com/lockstep-kms/lockstep/kms"
)

// vaultMigration is one run of 'migrate vault'. It keeps no record of its progress: every run imports every version
// again. The cluster rejects a version that differs from the copy it already has. A second run therefore also proves
// that Vault and the cluster have the same key.
type vaultMigration struct {
	vaultOptions
	cluster       *client.Client
	server        *vaultServer         // nil if the keys come from files
	keysFromFiles map[string]*vaultKey // the keys read from files
	selectedNames []string             // names of the keys in this run
}

// vaultTarget is a key in the cluster and the range of versions to import into it.
type vaultTarget struct {
	alias                     string
	spec                      kms.KeySpec
	usage                     kms.KeyUsage
	firstVersion, lastVersion int
	material                  vaultVersions // nil if Vault will encrypt the material directly for the cluster
}

const vaultPrefixHint = "To copy the key under another name, use --prefix"

func (m *vaultMigration) run(ctx context.Context, name string) vaultOutcome {
	o := vaultOutcome{Name: name}
	switch err := m.move(ctx, &o); {
	case err != nil:
		o.Result, o.Error = "failed", cli.OneLine(err)
	case o.Moved == 0 && m.dryRun:
		o.Result = "here, not compared"
	case o.Moved == 0:
		o.Result = "already here"
	case m.dryRun:
		o.Result = "to be moved"
	default:
		o.Result = "moved"
	}
	return o
}

func (m *vaultMigration) move(ctx context.Context, o *vaultOutcome) error {
	k, err := m.describe(ctx, o.Name)
	if err != nil {
		return err
	}
	o.Type = k.Type
	if err := k.checkMovable(k.firstVersion(m.copyRetiredVersions)); err != nil {
		return err
	}
	if k.isRSA() && slices.Contains(m.rsaSignKeys, k.Name) == slices.Contains(m.rsaDecryptKeys, k.Name) {
		return fmt.Errorf("an RSA key here either signs or decrypts: choose with --rsa-sign %s or --rsa-decrypt %[1]s", k.Name)
	}
	if m.server != nil {
		defer k.wipe()
		if err := m.fetchMaterial(ctx, k); err != nil {
			return err
		}
	}
	targets, err := m.planTargets(k)
	if err != nil {
		return err
	}
	// The extra targets have generated names, such as NAME-v1 and NAME-hmac. If Vault has another key with such a
	// name, the clients of that key would get the wrong key from the cluster.
	for _, t := range targets[1:] {
		name := k.Name + strings.TrimPrefix(t.alias, targets[0].alias)
		if _, err := m.describe(ctx, name); err == nil && (m.prefix == "" || slices.Contains(m.selectedNames, name)) {
			return fmt.Errorf("a part of it would take the name of Vault's key %s. Copy it alone, with a --prefix of its own", name)
		}
	}
	for _, t := range targets {
		if err := m.importTarget(ctx, k, t, o); err != nil {
			return err
		}
		o.Aliases = append(o.Aliases, t.alias)
	}
	k.noteDifferences(o, targets[0].alias, k.firstVersion(m.copyRetiredVersions), targets[0].usage)
	if !k.isSymmetric() || m.dryRun {
		return nil
	}
	if m.server == nil {
		o.addNote("It was not tested. Try a ciphertext of Vault's: lockstep decrypt --key %s vault:v...",
			targets[0].alias)
		return nil
	}
	return m.testDecrypt(ctx, k, targets[0].alias, o)
}

func (m *vaultMigration) describe(ctx context.Context, name string) (*vaultKey, error) {
	if m.server != nil {
		return m.server.describe(ctx, name)
	}
	if k := m.keysFromFiles[name]; k != nil {
		return k, nil
	}
	return nil, errors.New("none of the files has this key")
}

// fetchMaterial checks that Vault allows k to be exported. With --by export or --by backup, it also downloads the
// plaintext material into k. It never makes a key exportable, because that cannot be undone.
func (m *vaultMigration) fetchMaterial(ctx context.Context, k *vaultKey) (err error) {
	const forbidden = "it may not leave Vault. This allows it, for good: vault write %s/keys/%s/config exportable=true%s"
	switch {
	case m.exportMethod == vaultByBackup && !(k.Exportable && k.AllowsBackup):
		return fmt.Errorf(forbidden, m.mount, k.Name, " allow_plaintext_backup=true")
	case !k.Exportable:
		return fmt.Errorf(forbidden, m.mount, k.Name, "")
	case m.dryRun, m.exportMethod == vaultByWrapping:
		return nil
	case m.exportMethod == vaultByBackup:
		return m.server.backup(ctx, k)
	}
	if k.Material, err = m.server.export(ctx, k.Name, k.Type); err == nil && m.copyHMACKeys {
		k.HMAC, err = m.server.export(ctx, k.Name, vaultHMAC)
	}
	return err
}

// planTargets returns the keys to create in the cluster for the transit key k. The first of them has k's name. In the
// cluster, only a symmetric key can have several versions. If k is not symmetric, each of its versions becomes a
// separate key.
func (m *vaultMigration) planTargets(k *vaultKey) ([]vaultTarget, error) {
	t := vaultTarget{kms.TransitAlias(m.prefix + k.Name), vaultSpecs[k.Type], kms.SignVerify,
		k.firstVersion(m.copyRetiredVersions),
		k.Latest, k.Material}
	switch {
	case k.isSymmetric(), k.isRSA() && slices.Contains(m.rsaDecryptKeys, k.Name):
		t.usage = kms.EncryptDecrypt
	case k.Type == vaultHMAC:
		t.usage = kms.GenerateVerifyMac
	}
	all := []vaultTarget{t}
	if !k.isSymmetric() {
		all = t.splitVersions()
	}
	if m.copyHMACKeys && k.Type != vaultHMAC {
		all = append(all, vaultTarget{t.alias + "-hmac", kms.HMAC256, kms.GenerateVerifyMac, t.firstVersion,
			t.lastVersion,
			k.HMAC}.splitVersions()...)
	}
	for _, t := range all {
		if err := kms.ValidateAliasName(t.alias); err != nil {
			return nil, fmt.Errorf("%w %s", err, vaultPrefixHint)
		}
		if t.material == nil && m.server != nil {
			continue // The material is still in Vault.
		}
		for i := range t.lastVersion - t.firstVersion + 1 {
			if len(t.material[t.firstVersion+i]) == 0 {
				return nil, fmt.Errorf("the export or backup has no secret key of version %d for %s", t.firstVersion+i,
					t.alias)
			}
		}
	}
	return all, nil
}

// splitVersions returns a separate target for each version. The newest version keeps the alias.
func (t vaultTarget) splitVersions() (all []vaultTarget) {
	for n := t.lastVersion; n >= t.firstVersion; n-- {
		one := t
		if one.firstVersion, one.lastVersion = n, n; n < t.lastVersion {
			one.alias = fmt.Sprintf("%s-v%d", t.alias, n)
		}
		all = append(all, one)
	}
	return all
}

// findExisting looks up the target t in the cluster. It returns the key's ID, and those of t's versions that the key
// already has. The ID is "" if the key does not exist yet.
func (m *vaultMigration) findExisting(ctx context.Context, t vaultTarget) (id string, versions []int, err error) {
	a, err := m.cluster.DescribeKey(ctx, &kms.DescribeKeyRequest{KeyID: t.alias})
	switch {
	case kms.CodeOf(err) == kms.CodeNotFound:
		return "", nil, nil
	case err != nil:
		return "", nil, err
	case a.Key.Origin != kms.OriginExternal || a.Key.KeySpec != t.spec || a.Key.KeyUsage != t.usage:
		return "", nil, fmt.Errorf("%s names another key here (%s, %s, origin %s). %s", t.alias, a.Key.KeySpec,
			a.Key.KeyUsage, a.Key.Origin, vaultPrefixHint)
	case t.spec != kms.SymmetricDefault && a.Key.KeyState == kms.StatePendingImport:
		return a.Key.KeyID, nil, nil
	case t.spec != kms.SymmetricDefault:
		return a.Key.KeyID, []int{t.lastVersion}, nil
	}
	all, err := m.cluster.ListKeyRotations(ctx, &kms.ListKeyRotationsRequest{KeyID: a.Key.KeyID,
		IncludeKeyMaterial: "ALL_KEY_MATERIAL", Limit: 1000})
	if err != nil {
		return "", nil, err
	}
	for n := t.firstVersion; n <= t.lastVersion; n++ {
		described := vaultDescription(n)
		if slices.ContainsFunc(all.Rotations, func(e kms.RotationEntry) bool {
			return e.KeyMaterialDescription == described
		}) {
			versions = append(versions, n)
		}
	}
	if len(all.Rotations) > 0 && versions == nil {
		return "", nil, fmt.Errorf("%s has none of these versions, so it may be another key. %s", t.alias,
			vaultPrefixHint)
	}
	return a.Key.KeyID, versions, nil
}

func vaultDescription(version int) string { return fmt.Sprintf("Vault version %d", version) }

// importTarget creates a target's key if it is missing, and imports its versions.
func (m *vaultMigration) importTarget(ctx context.Context, k *vaultKey, t vaultTarget, o *vaultOutcome) error {
	id, present, err := m.findExisting(ctx, t)
	if err != nil {
		return err
	}
	if id == "" && !m.dryRun {
		q := &kms.CreateKeyRequest{AliasName: t.alias, Origin: kms.OriginExternal, KeySpec: t.spec, KeyUsage: t.usage, Description: "Vault's transit key " + k.Name}
		if k.Derived && t.spec == kms.SymmetricDefault {
			q.Tags = map[string]string{kms.TagDerived: "true"}
		}
		a, err := m.cluster.CreateKey(ctx, q)
		if err != nil {
			return err
		}
		id = a.Key.KeyID
	}
	if !m.dryRun {
		if err := m.importVersions(ctx, k, t, id, present, o); err != nil {
			return err
		}
	}
	o.Present += len(present)
	o.Moved += t.lastVersion - t.firstVersion + 1 - len(present)
	return nil
}

// importOrder returns the versions in the order in which to import them. Versions that the cluster already has come
// first. If the name belongs to a different key in the cluster, importing these versions fails before anything is
// added. The other versions follow, newest first, so that an interrupted run does not leave the key encrypting with an
// old version.
func (t vaultTarget) importOrder(present []int) []int {
	all := slices.Clone(present)
	for n := t.lastVersion; n >= t.firstVersion; n-- {
		if !slices.Contains(present, n) {
			all = append(all, n)
		}
	}
	return all
}

func (m *vaultMigration) importVersions(ctx context.Context, k *vaultKey, t vaultTarget, id string, present []int,
	o *vaultOutcome) error {
	p, err := m.cluster.GetParametersForImport(ctx, &kms.GetParametersForImportRequest{KeyID: id,
		WrappingAlgorithm: kms.WrapRSAAESSHA256, WrappingKeySpec: kms.RSA3072})
	if err != nil {
		return err
	}
	var wrapped map[int][]byte
	if t.material == nil {
		if wrapped, err = m.server.exportWrapped(ctx, k.Name, p.PublicKey, o); err != nil {
			return fmt.Errorf("%w. If this Vault has no wrapped export, use --by export", err)
		}
	}
	for _, n := range t.importOrder(present) {
		q := &kms.ImportKeyMaterialRequest{KeyID: id, ImportToken: p.ImportToken, EncryptedKeyMaterial: wrapped[n],
			ExpirationModel: kms.MaterialDoesNotExpire, KeyMaterialDescription: vaultDescription(n), Vault: &kms.VaultImport{Version: n}}
		if t.spec == kms.SymmetricDefault {
			q.Vault.Cipher, q.Vault.KDF = k.Type, k.KDF
		}
		if t.material != nil {
			if q.EncryptedKeyMaterial, err = keycmd.Wrap(kms.WrapRSAAESSHA256, p.PublicKey, t.material[n]); err != nil {
				return err
			}
		}
		if _, err := m.cluster.ImportKeyMaterial(ctx, q); kms.CodeOf(err) == kms.CodeIncorrectKeyMaterial {
			return fmt.Errorf("version %d into %s: %w %s", n, t.alias, err, vaultPrefixHint)
		} else if err != nil {
			return fmt.Errorf("version %d into %s: %w", n, t.alias, err)
		}
	}
	return nil
}

// testDecrypt has Vault encrypt a text and then decrypts it in the cluster. The person who moves keys may lack
// permission to use them, so a denial is only noted.
func (m *vaultMigration) testDecrypt(ctx context.Context, k *vaultKey, alias string, o *vaultOutcome) error {
	text := []byte("lockstep migrate vault")
	q := &kms.DecryptRequest{KeyID: alias}
	if k.Derived {
		q.EncryptionContext = map[string]string{kms.VaultContext: base64.StdEncoding.EncodeToString(text)}
	}
	ciphertext, err := m.server.encrypt(ctx, k.Name, text, q.EncryptionContext[kms.VaultContext])
	var a *kms.DecryptAnswer
	if err == nil {
		q.CiphertextBlob = []byte(ciphertext)
		a, err = m.cluster.Decrypt(ctx, q)
	}
	if kms.CodeOf(err) == kms.CodeInvalidCiphertext || err == nil && !bytes.Equal(a.Plaintext, text) {
		return errors.New("a fresh ciphertext of Vault's does not decrypt here. If Vault has just rotated the key, run this again")
	}
	if o.Tested = err == nil; !o.Tested {
		o.addNote("It was not tested with a ciphertext of Vault's: %s", cli.OneLine(err))
	}
	return nil
}
