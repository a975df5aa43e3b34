package migratecmd

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"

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
	targetMount   string               // the mount that gets the keys in the cluster
	selectedNames []string             // names of the keys in this run
	source        string               // as in vaultRun
}

const vaultPrefixHint = "To copy the key under another name, use --prefix"

// alias returns the alias in the cluster for the transit key with the given name.
func (m *vaultMigration) alias(name string) string {
	return kms.MountedAlias(m.targetMount, m.prefix+name)
}

func (m *vaultMigration) run(ctx context.Context, name string) vaultOutcome {
	o := vaultOutcome{Name: name}
	switch err := m.move(ctx, &o); {
	case err != nil:
		o.Result, o.Error = "failed", cli.OneLine(err)
		o.NeedsExportable = errors.Is(err, errNotExportable)
	case o.Differences != nil:
		o.Result = "differs"
	case o.Moved == 0 && m.dryRun && !m.verify:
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
	if k.SoftDeleted {
		return fmt.Errorf("the key is soft-deleted in Vault. If it is still needed, restore it there first: bao "+
			"write -f %s/keys/%s/soft-delete-restore", m.mount, k.Name)
	}
	if err := k.checkMovable(k.firstVersion(m.copyRetiredVersions)); err != nil {
		return err
	}
	if slices.Contains(m.rsaSignKeys, k.Name) && slices.Contains(m.rsaDecryptKeys, k.Name) {
		return errors.New("list the key in either --rsa-sign or --rsa-decrypt, not both: with either flag, the key " +
			"can both sign and decrypt through the Vault API")
	}
	// Vault cannot undo making a key exportable, so such a key first gets all checks and warnings of a dry run.
	if refusal := m.checkExportable(k); refusal != nil {
		preview := *m
		preview.dryRun = true
		err := preview.moveKey(ctx, k, o)
		o.Moved = 0
		return cmp.Or(err, refusal)
	}
	return m.moveKey(ctx, k, o)
}

var errNotExportable = errors.New("the key is not exportable in Vault")

// checkExportable checks that Vault allows k to be exported. The command never allows that itself.
func (m *vaultMigration) checkExportable(k *vaultKey) error {
	const advice = "%w. Read the warnings first, because the following command allows export permanently: vault " +
		"write %s/keys/%s/config exportable=true%s"
	switch {
	case m.server == nil, m.verify:
	case m.exportMethod == vaultByBackup && !(k.Exportable && k.AllowsBackup):
		return fmt.Errorf(advice, errNotExportable, m.mount, k.Name, " allow_plaintext_backup=true")
	case !k.Exportable:
		return fmt.Errorf(advice, errNotExportable, m.mount, k.Name, "")
	}
	return nil
}

func (m *vaultMigration) moveKey(ctx context.Context, k *vaultKey, o *vaultOutcome) error {
	if m.server != nil {
		defer k.wipe()
		if err := m.fetchMaterial(ctx, k, o); err != nil {
			return err
		}
	}
	targets, err := m.planTargets(k)
	if err != nil {
		return err
	}
	// Every target is looked up before the first is changed, so that a name that is taken leaves nothing half done.
	if targets, err = m.findTargets(ctx, k, targets, o); err != nil {
		return err
	}
	for _, t := range targets {
		if err := m.importTarget(ctx, k, t, o); err != nil {
			return err
		}
		o.Aliases = append(o.Aliases, t.alias)
	}
	k.noteDifferences(o, k.firstVersion(m.copyRetiredVersions))
	m.noteLayout(k, targets, o)
	m.warnOfMissingHMACKeys(k, o)
	if err := m.compareWithCluster(ctx, k, targets[0], o); err != nil {
		return err
	}
	if m.verify {
		return m.verifyKey(ctx, k, targets[0], o)
	}
	if !k.isSymmetric() || m.dryRun {
		return nil
	}
	if m.server == nil {
		o.addNote("The key was not tested. Try a Vault ciphertext: 'lockstep decrypt --key %s vault:v...'",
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
	return nil, errors.New("none of the files specified with --file contains this key")
}

// fetchMaterial downloads into k whatever is to travel in plaintext: everything with --by export or --by backup, and
// the HMAC keys with --hmac.
func (m *vaultMigration) fetchMaterial(ctx context.Context, k *vaultKey, o *vaultOutcome) (err error) {
	switch {
	case m.dryRun:
		return nil
	case m.exportMethod == vaultByBackup:
		return m.server.backup(ctx, k)
	case m.exportMethod == vaultByExport:
		if k.Material, err = m.server.export(ctx, k.Name, k.Type); err != nil {
			return err
		}
	}
	isWanted := m.copyHMACKeys || m.exportMethod != vaultByWrapping
	if k.Type == vaultHMAC || !isWanted {
		return nil
	}
	if k.HMAC, err = m.server.export(ctx, k.Name, vaultHMAC); err != nil && !m.copyHMACKeys {
		o.addWarning(vaultNoHMACs+"Vault did not export them: %s", cli.OneLine(err))
		return nil
	}
	return err
}

const vaultNoHMACs = "NO HMACS. Vault stores an HMAC key with each key version, and this run does not copy these " +
	"HMAC keys. Without them, requests to generate (transit/hmac) or verify an HMAC with such a transit key " +
	"ARE REFUSED. "

// warnOfMissingHMACKeys adds a warning if the way of this run cannot carry the HMAC keys of k.
func (m *vaultMigration) warnOfMissingHMACKeys(k *vaultKey, o *vaultOutcome) {
	switch {
	case k.Type == vaultHMAC:
	case m.verify:
		o.addWarning("NO HMACS unless an earlier run has copied the HMAC key that Vault stores with each key " +
			"version. --verify cannot check for these keys. If applications use HMACs, make the last run with --hmac.")
	case m.server == nil && k.HMAC == nil:
		o.addWarning(vaultNoHMACs + "A saved export lacks the HMAC keys. If applications use HMACs, migrate a saved " +
			"backup.")
	case m.server != nil && m.exportMethod == vaultByWrapping && !m.copyHMACKeys:
		o.addWarning(vaultNoHMACs + "Vault cannot wrap the HMAC keys. If applications use HMACs, add --hmac, which " +
			"passes only the HMAC keys through this machine in plaintext.")
	}
}

// compareWithCluster adds notes about what the cluster has for the target t and a move does not change.
func (m *vaultMigration) compareWithCluster(ctx context.Context, k *vaultKey, t vaultTarget, o *vaultOutcome) error {
	if !m.makesVersionKeys() && !k.isSymmetric() && t.firstVersion < t.lastVersion {
		old := m.alias(fmt.Sprintf("%s-v%d", k.Name, t.firstVersion))
		a, err := m.cluster.DescribeKey(ctx, &kms.DescribeKeyRequest{KeyID: old})
		if err == nil && isMovedFrom(&a.Key, k.Name) {
			o.addNote("An earlier migration created separate keys for older versions, such as %s. They keep working, "+
				"and disabling or deleting %s does not affect them.", old, t.alias)
		}
	}
	if m.dryRun && t.id == "" {
		return nil
	}
	a, err := m.cluster.DescribeKey(ctx, &kms.DescribeKeyRequest{KeyID: t.alias})
	if err != nil {
		return err
	}
	m.compareState(ctx, k, t, &a.Key, o)
	if n := a.Key.PinnedVersion; n != 0 {
		o.addNote("The Vault API can use all versions of the key. The REST and AWS APIs use only version %d.", n)
	}
	return nil
}

func vaultVersionDescription(n int) string { return fmt.Sprintf("Vault version %d", n) }

// importTarget creates a target's key if it is missing, and imports its versions.
func (m *vaultMigration) importTarget(ctx context.Context, k *vaultKey, t vaultTarget, o *vaultOutcome) error {
	isNew := t.id == ""
	if isNew && !m.dryRun {
		q := &kms.CreateKeyRequest{AliasName: t.alias, Origin: kms.OriginExternal, KeySpec: t.spec, KeyUsage: t.usage,
			Description: vaultKeyDescription(k.Name, m.source)}
		if k.Derived && t.spec == kms.SymmetricDefault {
			q.Tags = map[string]string{kms.TagDerived: "true"}
		}
		a, err := m.cluster.CreateKey(ctx, q)
		if err != nil {
			return err
		}
		t.id = a.Key.KeyID
	}
	if !m.dryRun {
		if err := m.importVersions(ctx, k, t, o); err != nil {
			if isNew {
				m.discardIfEmpty(ctx, t.id, t.alias, o)
			}
			return err
		}
	}
	if !t.isCopy {
		o.Present += len(t.present)
		o.Moved += t.lastVersion - t.firstVersion + 1 - len(t.present)
	}
	return nil
}

// importOrder returns the versions in the order in which to import them. Versions that the cluster already has come
// first. If the name belongs to a different key in the cluster, importing these versions fails before anything is
// added. The other versions follow, newest first, so that an interrupted run does not leave the key encrypting with an
// old version.
func (t vaultTarget) importOrder() []int {
	all := slices.Clone(t.present)
	for n := t.lastVersion; n >= t.firstVersion; n-- {
		if !slices.Contains(t.present, n) {
			all = append(all, n)
		}
	}
	return all
}

func (m *vaultMigration) importVersions(ctx context.Context, k *vaultKey, t vaultTarget, o *vaultOutcome) error {
	p, err := m.cluster.GetParametersForImport(ctx, &kms.GetParametersForImportRequest{KeyID: t.id,
		WrappingAlgorithm: kms.WrapRSAAESSHA256, WrappingKeySpec: kms.RSA3072})
	if err != nil {
		return err
	}
	var wrapped map[int][]byte
	if t.material == nil {
		if wrapped, err = m.server.exportWrapped(ctx, k.Name, p.PublicKey, o); err != nil {
			return err
		}
	}
	var q *kms.ImportKeyMaterialRequest
	for _, n := range t.importOrder() {
		q = &kms.ImportKeyMaterialRequest{KeyID: t.id, ImportToken: p.ImportToken, EncryptedKeyMaterial: wrapped[n],
			ExpirationModel: kms.MaterialDoesNotExpire, KeyMaterialDescription: vaultVersionDescription(n),
			Vault: m.vaultImport(k, t, n)}
		if key := t.hmacKeys[n]; len(key) > 0 {
			if q.Vault.EncryptedHMACKey, err = keycmd.Wrap(kms.WrapRSAAESSHA256, p.PublicKey, key); err != nil {
				return err
			}
		}
		if t.material != nil {
			if q.EncryptedKeyMaterial, err = keycmd.Wrap(kms.WrapRSAAESSHA256, p.PublicKey, t.material[n]); err != nil {
				return err
			}
		}
		if _, err := m.cluster.ImportKeyMaterial(ctx, q); kms.CodeOf(err) == kms.CodeIncorrectKeyMaterial {
			return fmt.Errorf("cannot import version %d into %s: %w %s", n, t.alias, err, vaultPrefixHint)
		} else if err != nil {
			return fmt.Errorf("cannot import version %d into %s: %w", n, t.alias, err)
		}
	}
	return m.followMinVersions(ctx, k, t, q, o)
}

// vaultImport returns what the cluster is told about version n of k when it is imported into t.
func (m *vaultMigration) vaultImport(k *vaultKey, t vaultTarget, n int) *kms.VaultImport {
	v := &kms.VaultImport{Version: n}
	if t.usage != kms.GenerateVerifyMac {
		v.KDF = k.KDF
	}
	if t.spec == kms.SymmetricDefault {
		v.Cipher = k.Type
	}
	if t.isCopy {
		return v
	}
	v.Convergent, v.MinEncryptionVersion = k.Convergent && t.spec == kms.SymmetricDefault, k.MinEncryption
	if k.MinDecryption > 1 {
		v.MinDecryptionVersion = k.MinDecryption
	}
	return v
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
		return errors.New("a new Vault ciphertext does not decrypt in Lockstep. If Vault has just rotated the key, " +
			"run the command again")
	}
	if o.Tested = err == nil; !o.Tested {
		o.addNote("The key was not tested with a Vault ciphertext: %s", cli.OneLine(err))
	}
	return nil
}
