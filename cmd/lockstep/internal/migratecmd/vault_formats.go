package migratecmd

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/keycmd"
	"github.com/lockstep-kms/lockstep/kms"
)

// The functions in this file return these errors in place of a decoder's own error, which could quote key material.
var (
	errVaultFile = errors.New("not a transit key's backup, export or description; create the file with 'vault " +
		"read -format=json'")
	errVaultMaterial = errors.New("the key material is damaged")
)

// vaultExport is the response of transit/export.
type vaultExport struct {
	Name, Type string
	Keys       map[int]kms.SensitiveString
}

func (e *vaultExport) versions(keyType string) (vaultVersions, error) {
	all := vaultVersions{}
	for n, text := range e.Keys {
		var err error
		if strings.HasPrefix(string(text), "-----BEGIN ") {
			all[n], err = keycmd.ParseMaterial([]byte(text + "\n"))
		} else if all[n], err = base64.StdEncoding.DecodeString(string(text)); err == nil {
			all[n], err = (&vaultEntry{Key: all[n]}).material(keyType)
		}
		if err != nil {
			return nil, fmt.Errorf("version %d: %w", n, errVaultMaterial)
		}
	}
	return all, nil
}

// vaultEntry is one version of a key in a backup from Vault's transit engine.
type vaultEntry struct {
	Key  kms.Sensitive `json:"key"`
	HMAC kms.Sensitive `json:"hmac_key"`
	EC   *vaultNumber  `json:"ec_d"`
	RSA  *struct {
		N, D   vaultNumber
		E      int
		Primes []vaultNumber
	} `json:"rsa_key"`
}

// vaultNumber is an integer component of a private key.
type vaultNumber struct{ big.Int }

// UnmarshalJSON rejects numbers that are negative or too large for a 4096-bit key, so that later arithmetic cannot be
// slow.
func (n *vaultNumber) UnmarshalJSON(digits []byte) error {
	if len(digits) > 1234 || digits[0] == '-' {
		return errVaultMaterial
	}
	return n.Int.UnmarshalJSON(digits)
}

var vaultCurves = map[string]elliptic.Curve{"ecdsa-p256": elliptic.P256(), "ecdsa-p384": elliptic.P384(), "ecdsa-p521": elliptic.P521()}

// material returns the version's material as raw bytes or PKCS #8. The result is empty if the version has only a public
// key.
func (e *vaultEntry) material(keyType string) (kms.Sensitive, error) {
	switch curve := vaultCurves[keyType]; {
	case keyType == vaultEd25519 && len(e.Key) == ed25519.PrivateKeySize:
		defer clear(e.Key)
		return x509.MarshalPKCS8PrivateKey(ed25519.PrivateKey(e.Key))
	case curve != nil && e.EC != nil:
		bits := curve.Params().BitSize
		if e.EC.BitLen() > bits {
			return nil, errVaultMaterial
		}
		key, err := ecdsa.ParseRawPrivateKey(curve, e.EC.FillBytes(make([]byte, (bits+7)/8)))
		if err != nil {
			return nil, err
		}
		return x509.MarshalPKCS8PrivateKey(key)
	case e.RSA != nil && len(e.RSA.Primes) == 2:
		r := e.RSA
		return x509.MarshalPKCS8PrivateKey(&rsa.PrivateKey{PublicKey: rsa.PublicKey{N: &r.N.Int, E: r.E}, D: &r.D.Int, Primes: []*big.Int{&r.Primes[0].Int, &r.Primes[1].Int}})
	}
	return e.Key, nil
}

// vaultBackup is the decoded content of a transit/backup response.
type vaultBackup struct {
	Policy struct {
		vaultKey                             // the fields that a backup shares with a key description
		Type              int                `json:"type"`
		KDF               int                `json:"kdf"`
		ConvergentVersion int                `json:"convergent_version"`
		Rotate            time.Duration      `json:"auto_rotate_period"`
		Keys              map[int]vaultEntry `json:"keys"`
	}
	Archive struct{ Keys []vaultEntry } `json:"archived_keys"` // starts at min_available_version
}

// vaultTypes lists the names of the key types, indexed by the number that a backup stores. It has only the numbers
// that mean the same in Vault and OpenBao.
var vaultTypes = []string{kms.VaultAES256, "ecdsa-p256", vaultEd25519, "rsa-2048", "rsa-4096", kms.VaultChaCha, "ecdsa-p384", "ecdsa-p521", kms.VaultAES128, "rsa-3072"}

// keyType returns the name of the key's type. Type 10 is an HMAC key in OpenBao and a managed key in Vault; type 11 is
// an HMAC key in Vault and XChaCha20 in OpenBao. Only an HMAC key has a size, which tells them apart.
func (b *vaultBackup) keyType() string {
	p := &b.Policy
	switch {
	case p.Type >= 0 && p.Type < len(vaultTypes):
		return vaultTypes[p.Type]
	case p.Size > 0 && (p.Type == 10 || p.Type == 11):
		return vaultHMAC
	case p.Type == 11:
		return kms.VaultXChaCha
	}
	return fmt.Sprintf("number %d", p.Type)
}

func parseVaultBackup(plain []byte) (*vaultKey, error) {
	var b vaultBackup
	if json.Unmarshal(plain, &b) != nil || b.Policy.Name == "" || len(b.Policy.Keys) == 0 {
		return nil, errVaultFile
	}
	p := &b.Policy
	k := p.vaultKey
	k.Type, k.ConvergentVersion, k.RotateSeconds = b.keyType(), p.ConvergentVersion, int64(p.Rotate.Seconds())
	if k.Derived {
		k.KDF = map[int]string{0: kms.VaultCounterKDF, 1: kms.VaultHKDF}[p.KDF]
	}
	for i, e := range b.Archive.Keys {
		if _, has := p.Keys[k.MinAvailable+i]; !has {
			p.Keys[k.MinAvailable+i] = e
		}
	}
	k.Material, k.HMAC = vaultVersions{}, vaultVersions{}
	for n, e := range p.Keys {
		m, err := e.material(k.Type)
		if err != nil {
			return nil, fmt.Errorf("version %d: %w", n, errVaultMaterial)
		}
		k.Material[n], k.HMAC[n] = m, e.HMAC
	}
	return &k, nil
}

// parseVaultFile parses a saved Vault response. The response is a backup, a description or an export. A backup holds
// the whole key. A description has no material. An export has only the name, type and material.
func parseVaultFile(file []byte) (*vaultKey, error) {
	if plain, err := cli.DecodeBase64(file); err == nil {
		defer clear(plain)
		return parseVaultBackup(plain)
	}
	var saved struct {
		Data struct {
			vaultKey
			Backup kms.Sensitive
		}
	}
	if json.Unmarshal(file, &saved) != nil {
		return nil, errVaultFile
	}
	defer clear(saved.Data.Backup)
	k := &saved.Data.vaultKey
	var export struct{ Data vaultExport }
	switch {
	case saved.Data.Backup != nil:
		return parseVaultBackup(saved.Data.Backup)
	case k.Name != "" && k.Latest > 0:
		return k, nil
	case k.Name == "" || json.Unmarshal(file, &export) != nil:
		return nil, errVaultFile
	}
	material, err := export.Data.versions(k.Type)
	return &vaultKey{Name: k.Name, Type: k.Type, Material: material}, err
}

// readVaultFiles reads keys from files with saved Vault responses, and returns them by name. A response of
// transit/export does not say whether the key uses key derivation. It must therefore come with a second file that holds
// the key's description from transit/keys.
func (a commands) readVaultFiles(files []string) (map[string]*vaultKey, error) {
	keys, exports := map[string]*vaultKey{}, map[string]*vaultKey{}
	for _, file := range files {
		text, err := a.ReadText(file)
		if err != nil {
			return nil, err
		}
		k, err := parseVaultFile(text)
		clear(text)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		into := keys
		if k.Latest == 0 {
			into = exports
		}
		if into[k.Name] != nil {
			return nil, fmt.Errorf("%s: another file also contains the key %s", file, k.Name)
		}
		into[k.Name] = k
	}
	for name, export := range exports {
		k := keys[name]
		if k == nil || k.Material != nil || k.Type != export.Type || export.Material[k.Latest+1] != nil {
			return nil, fmt.Errorf("the export of %s also needs the key's current description. Add another --file "+
				"with the output of: vault read -format=json transit/keys/%[1]s", name)
		}
		k.Material = export.Material
	}
	return keys, nil
}
