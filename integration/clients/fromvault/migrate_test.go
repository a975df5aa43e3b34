// Package fromvault moves keys that were created with Vault's own library into a cluster. It then decrypts and verifies
// there the data that those keys encrypted and signed.
package fromvault

import (
	"bytes"
	"crypto/hmac"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/sdk/helper/keysutil"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
)

func TestMain(m *testing.M) { cluster.Main(m) }

var (
	message = []byte("hello")
	encoded = base64.StdEncoding.EncodeToString(message)
)

// run runs a script with VAULT_ADDR pointing to the fake Vault. It checks that the output contains the texts, ignoring
// line breaks.
func (v *transit) run(t *testing.T, succeeds bool, script string, texts ...string) {
	t.Helper()
	out, err := cluster.Get(t).Shell(t, script, "VAULT_ADDR="+v.url, "VAULT_TOKEN=token")
	t.Logf("%s\n%s", script, out)
	if (err == nil) != succeeds {
		t.Fatalf("it ends with %v", err)
	}
	for _, text := range texts {
		if !strings.Contains(strings.Join(strings.Fields(fmt.Sprint(out, err)), " "), text) {
			t.Errorf("it does not say %q (%v)", text, err)
		}
	}
}

// callTransit sends a request to the cluster's transit API and returns the response's data, or its errors.
func callTransit(t *testing.T, path string, in object) object {
	c := cluster.Get(t)
	q := must(http.NewRequest("PUT", c.Vault[0]+"/v1/transit/"+path, bytes.NewReader(must(json.Marshal(in)))))
	q.Header.Set("X-Vault-Token", c.VaultToken())
	r := must(http.DefaultClient.Do(q))
	defer r.Body.Close()
	var answer object
	check(json.NewDecoder(r.Body).Decode(&answer))
	if data, ok := answer["data"].(object); ok {
		return data
	}
	return answer
}

type associated []byte

func (a associated) GetAssociatedData() ([]byte, error) { return a, nil }

// checkDecrypts encrypts with a key version in Vault's library. It checks that the named key in the cluster decrypts
// the ciphertext, both directly and after a rewrap.
func checkDecrypts(t *testing.T, p *keysutil.Policy, version int, name string) {
	t.Helper()
	in := object{}
	var context []byte
	var factories []any
	if p.Derived {
		context = []byte("tenant")
		in["context"] = context
	}
	if p.Type.AssociatedDataSupported() && version%2 == 0 {
		in["associated_data"], factories = []byte("row"), []any{associated("row")}
	}
	in["ciphertext"] = must(p.EncryptWithFactory(version, context, nil, encoded, factories...))
	for _, form := range []string{"Vault's", "rewrapped"} {
		if got := callTransit(t, "decrypt/"+name, in); got["plaintext"] != encoded {
			t.Errorf("%s, version %d, %s: %v", name, version, form, got)
		}
		in["ciphertext"] = callTransit(t, "rewrap/"+name, in)["ciphertext"]
	}
}

var allHashes = []string{"sha1", "sha2-224", "sha2-256", "sha2-384", "sha2-512", "sha3-224", "sha3-256", "sha3-384",
	"sha3-512"}

// checkVerifies signs with a key version in Vault's library, in every form that the key has. It checks that the named
// key in the cluster verifies each signature, and that Vault's library verifies the cluster's.
func checkVerifies(t *testing.T, p *keysutil.Policy, version int, name string) {
	t.Helper()
	var context []byte
	if p.Derived {
		context = []byte("device")
	}
	for _, hash := range append(allHashes, "none") {
		h, input := keysutil.HashTypeMap[hash], message
		if hash != "none" && p.Type.HashSignatureInput() {
			sum := keysutil.HashFuncMap[h]()
			sum.Write(message)
			input = sum.Sum(nil)
		}
		for padding, form := range map[string]string{"pss": "asn1", "pkcs1v15": "jws"} {
			if hash == "none" && (p.Type != keysutil.KeyType_RSA2048 || padding == "pss") ||
				p.Type == keysutil.KeyType_ED25519 && hash != "sha2-256" {
				continue
			}
			o := &keysutil.SigningOptions{HashAlgorithm: h, SigAlgorithm: padding,
				Marshaling: keysutil.MarshalingTypeMap[form]}
			in := object{"input": message, "context": context, "hash_algorithm": hash, "prehashed": hash == "none",
				"signature_algorithm": padding, "marshaling_algorithm": form, "key_version": version,
				"signature": must(p.SignWithOptions(version, context, input, o)).Signature}
			if got := callTransit(t, "verify/"+name, in); got["valid"] != true {
				t.Errorf("%s, version %d, %s, %s: %v", name, version, hash, padding, got)
			}
			if hash == "sha1" || hash == "none" {
				continue
			}
			ours := fmt.Sprint(callTransit(t, "sign/"+name, in)["signature"])
			if valid, err := p.VerifySignatureWithOptions(context, input, ours, o); !valid {
				t.Errorf("%s, version %d, %s, %s: Vault refuses %s (%v)", name, version, hash, padding, ours, err)
			}
		}
	}
}

// checkHMACs checks that the named key in the cluster makes and verifies the HMACs of a key version in Vault.
func checkHMACs(t *testing.T, p *keysutil.Policy, version int, name string) {
	t.Helper()
	for _, hash := range allHashes {
		h := hmac.New(keysutil.HashFuncMap[keysutil.HashTypeMap[hash]], must(p.HMACKey(version)))
		h.Write(message)
		want := fmt.Sprintf("vault:v%d:%s", version, base64.StdEncoding.EncodeToString(h.Sum(nil)))
		in := object{"input": message, "key_version": version, "hmac": want}
		made, verified := callTransit(t, "hmac/"+name+"/"+hash, in), callTransit(t, "verify/"+name+"/"+hash, in)
		if made["hmac"] != want || verified["valid"] != true {
			t.Errorf("%s, version %d, %s: %v, %v", name, version, hash, made, verified)
		}
	}
}

func TestEveryTypeByEveryWay(t *testing.T) {
	v := newTransit(t)
	type request = keysutil.PolicyRequest
	counter := v.create(request{Name: "counter", Derived: true}, 1)
	counter.KDF = keysutil.Kdf_hmac_sha256_counter
	all := []*keysutil.Policy{counter,
		v.create(request{Name: "shop.orders"}, 3),
		v.create(request{Name: "short", KeyType: keysutil.KeyType_AES128_GCM96, Derived: true}, 2),
		v.create(request{Name: "convergent", KeyType: keysutil.KeyType_ChaCha20_Poly1305, Derived: true,
			Convergent: true}, 2),
		v.create(request{Name: "inbox", KeyType: keysutil.KeyType_RSA2048}, 1),
		v.create(request{Name: "rsa", KeyType: keysutil.KeyType_RSA2048}, 2),
		v.create(request{Name: "ec", KeyType: keysutil.KeyType_ECDSA_P521}, 2),
		v.create(request{Name: "ed", KeyType: keysutil.KeyType_ED25519}, 2),
		v.create(request{Name: "devices", KeyType: keysutil.KeyType_ED25519, Derived: true}, 2),
		v.create(request{Name: "mac", KeyType: keysutil.KeyType_HMAC, KeySize: 64}, 2),
		v.create(request{Name: "long", KeyType: keysutil.KeyType_HMAC, KeySize: 512}, 2)}
	before := v.names()
	v.run(t, false, "lockstep migrate vault --dry-run", "lists 1 difference", "NOT CONVERGENT", "NO HMACS", "--hmac")
	for way, flags := range map[string]string{"wrapped": " --hmac", "export": "", "backup": ""} {
		v.run(t, false, "lockstep migrate vault --rsa-decrypt inbox --by "+way+" --prefix "+way+flags,
			"shop.orders aes256-gcm96 3 moved, tested", "NOT CONVERGENT", "use only version 2", "lists 1 difference")
		for _, p := range all {
			for n := 1; n <= p.LatestVersion; n++ {
				if p.Type.EncryptionSupported() {
					checkDecrypts(t, p, n, way+p.Name)
				}
				if p.Type.SigningSupported() {
					checkVerifies(t, p, n, way+p.Name)
				}
				checkHMACs(t, p, n, way+p.Name)
			}
		}
	}
	v.run(t, true, "lockstep migrate vault rsa inbox --prefix backup", "already here")
	checkHMACs(t, v.key(request{Name: "rsa"}), 1, "backuprsa")
	v.run(t, false, "lockstep migrate vault inbox --rsa-sign inbox --prefix backup", "points to another key")
	if after := v.names(); !slices.Equal(after, before) {
		t.Errorf("Vault is left with %v", after)
	}
}

func TestHMACKeysFollowInALaterRun(t *testing.T) {
	v := newTransit(t)
	p := v.create(keysutil.PolicyRequest{Name: "later", KeyType: keysutil.KeyType_ECDSA_P256}, 1)
	v.run(t, true, "lockstep migrate vault", "NO HMACS", "add --hmac")
	if got := fmt.Sprint(callTransit(t, "hmac/later", object{"input": message})); !strings.Contains(got, "--hmac") {
		t.Errorf("without the HMAC key: %s", got)
	}
	v.rotate(p)
	v.deny("hmac-key")
	v.run(t, true, "lockstep migrate vault --by export", "NO HMACS", "permission denied", "use only version 1")
	v.run(t, false, "lockstep migrate vault --hmac", "permission denied")
	v.deny("signing-key")
	v.run(t, true, "lockstep migrate vault --hmac --version-keys; ! lockstep key describe alias/later-hmac",
		"already here")
	for n := 1; n <= 2; n++ {
		checkHMACs(t, p, n, "later")
		checkVerifies(t, p, n, "later")
	}
	v.run(t, true, "lockstep migrate vault --dry-run", "such as alias/later-v1. They keep working")
}

func TestOlderVersionsAreAlsoKeysOfTheirOwn(t *testing.T) {
	v := newTransit(t)
	p := v.create(keysutil.PolicyRequest{Name: "split", KeyType: keysutil.KeyType_ED25519}, 2)
	v.run(t, true, "lockstep migrate vault --by export --hmac --version-keys", "also a separate key that ends in -vN")
	checkVerifies(t, p, 1, "split")
	checkVerifies(t, p, 1, "split-v1")
	checkHMACs(t, p, 1, "split-hmac-v1")
	v.run(t, true, "lockstep migrate vault --prefix one-; ! lockstep key describe alias/one-split-v1")
	v.run(t, true, "lockstep key create --alias alias/busy-split-v1; "+
		"lockstep migrate vault --version-keys --prefix busy-",
		"Version 1 is not copied to the separate key alias/busy-split-v1")
}

func TestRunningAgain(t *testing.T) {
	v := newTransit(t)
	p := v.create(keysutil.PolicyRequest{Name: "again"}, 4)
	p.MinDecryptionVersion, p.MinEncryptionVersion = 3, 3
	check(p.Persist(ctx, &v.storage))
	p.MinAvailableVersion = 2 // Simulate a trimmed key.
	check(p.Persist(ctx, &v.storage))

	v.run(t, true, "lockstep migrate vault --dry-run; ! lockstep key describe alias/again", "2 to be moved")
	v.deny("byok-export")
	v.run(t, false, "lockstep migrate vault", "permission denied")
	v.deny("encrypt/")
	v.run(t, true, "lockstep migrate vault", "2 moved", "Versions below 3 are retired", "not tested")
	v.deny("")
	v.run(t, true, "lockstep migrate vault", "2 already here, tested")
	if got := callTransit(t, "keys/again/config", nil); got["min_decryption_version"] != 3.0 ||
		got["min_encryption_version"] != 3.0 {
		t.Errorf("the minimum versions are lost: %v", got)
	}
	v.rotate(p)
	v.run(t, true, "lockstep migrate vault --by backup --retired -o json", `"versions_moved": 2, "versions_present": 2`,
		"once you lower min_decryption_version")
	callTransit(t, "keys/again/config", object{"min_decryption_version": 2})
	v.run(t, false, "lockstep migrate vault", "is 3 in Vault, and 2 in Lockstep")
	p.MinDecryptionVersion, p.MinEncryptionVersion = 2, 2
	check(p.Persist(ctx, &v.storage))

	callTransit(t, "keys/again/rotate", nil)
	ours := callTransit(t, "encrypt/again", object{"plaintext": message})["ciphertext"]
	v.rotate(p)
	v.run(t, false, "lockstep migrate vault", "different material for version 6", "--prefix")
	v.run(t, true, "lockstep migrate vault --prefix old-")
	checkDecrypts(t, p, 6, "old-again")
	for n := 2; n <= 5; n++ {
		checkDecrypts(t, p, n, "again")
	}
	v.run(t, true, fmt.Sprint("lockstep decrypt --key alias/again ", ours), "hello")
	if names := v.names(); len(names) != 1 {
		t.Errorf("Vault is left with %v", names)
	}
}

func TestReportOfWhatStays(t *testing.T) {
	v := newTransit(t)
	v.create(keysutil.PolicyRequest{Name: "locked"}, 1).Exportable = false
	v.create(keysutil.PolicyRequest{Name: "ancient", Derived: true, Convergent: true}, 1).ConvergentVersion = 1
	v.softDeleted = v.create(keysutil.PolicyRequest{Name: "gone"}, 1).Name
	v.run(t, false, "lockstep migrate vault gone --dry-run", "transit/keys/gone/soft-delete-restore")
	v.create(keysutil.PolicyRequest{Name: "cmac", KeyType: keysutil.KeyType_AES128_CMAC}, 1)
	v.create(keysutil.PolicyRequest{Name: "taken"}, 1)
	p := v.create(keysutil.PolicyRequest{Name: "works", AutoRotatePeriod: 720 * time.Hour}, 1)
	v.run(t, false, "lockstep key create --alias alias/taken; lockstep migrate vault --by export --hmac",
		"5 of 6 keys could not be migrated",
		"transit/keys/locked/config exportable=true", "include their nonce", "soft-deleted", "type aes128-cmac",
		"alias/taken points to another key", "every 720 hours")
	checkDecrypts(t, p, 1, "works")
	checkHMACs(t, p, 1, "works-hmac")
}

func TestKeysAreNotMixedUp(t *testing.T) {
	v, other := newTransit(t), newTransit(t)
	v.create(keysutil.PolicyRequest{Name: "twin"}, 2).MinDecryptionVersion = 2
	other.create(keysutil.PolicyRequest{Name: "twin"}, 3).MinDecryptionVersion = 3
	v.run(t, true, "lockstep migrate vault")
	other.run(t, false, "lockstep migrate vault", "may be another key")
	other.run(t, false, "lockstep migrate vault --by backup --retired", "different material for version 2")
	v.run(t, true, "lockstep migrate vault --by backup --retired", "2 moved")
	if got := callTransit(t, "encrypt/twin", object{"plaintext": message}); got["key_version"] != 2.0 {
		t.Errorf("it encrypts with %v", got)
	}

	p := v.create(keysutil.PolicyRequest{Name: "twin-hmac", KeyType: keysutil.KeyType_HMAC, KeySize: 32}, 1)
	v.run(t, false, "lockstep migrate vault --by export --hmac", "would have the same name as the Vault key twin-hmac")
	checkHMACs(t, p, 1, "twin-hmac")
	v.run(t, true, "lockstep migrate vault twin --by export --hmac --prefix own-")
}

func TestFiles(t *testing.T) {
	v := newTransit(t)
	p := v.create(keysutil.PolicyRequest{Name: "saved", Derived: true}, 2)
	in := "cd " + t.TempDir() + "\n"
	v.run(t, true, in+`save() { curl -sf -H "X-Vault-Token: token" $VAULT_ADDR/v1/transit/$1/saved; }
		save backup > backup.json; jq -r .data.backup backup.json | sed 's/$/\r/' | iconv -t UTF-16 > windows.backup
		save export/encryption-key > export.json; save keys > key.json; jq 'del(.data.keys["1"])' export.json > latest.json`)
	v.deny("/")
	v.run(t, false, in+"lockstep migrate vault --file export.json", "needs the key's current description")
	v.run(t, false, in+"lockstep migrate vault --file latest.json --file key.json", "no key material for version 1")
	v.run(t, true, in+"lockstep migrate vault --file export.json --file key.json", "2 moved")
	v.run(t, true, in+"lockstep migrate vault --file backup.json", "2 already here")
	v.run(t, true, in+"lockstep migrate vault --file windows.backup", "2 already here")
	v.run(t, true, "echo "+must(p.Encrypt(1, message, nil, encoded))+" | lockstep decrypt --key alias/saved --context vault:context="+encoded, "hello")
}
