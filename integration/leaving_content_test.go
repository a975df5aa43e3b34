package integration

import (
	"bytes"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/lockstep-kms/lockstep/api/kmip/ttlv"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/freeport"
	"github.com/lockstep-kms/lockstep/internal/testutil/need"
	"github.com/lockstep-kms/lockstep/internal/testutil/released"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/config"
)

// lists checks that the output of 'list' has each of the texts.
func (r backupReader) lists(texts ...string) {
	r.t.Helper()
	got := r.output("list")
	for _, want := range texts {
		if !strings.Contains(got, want) {
			r.t.Errorf("the list lacks %q:\n%s", want, got)
		}
	}
}

func TestReaderPrintsKMIPObjectsOfReleases(t *testing.T) {
	t.Parallel()
	for release := 4; release <= released.Last; release++ {
		t.Run(fmt.Sprint("release", release), func(t *testing.T) {
			t.Parallel()
			r, k := keptReader(t, release)
			compared := 0
			for _, q := range k.Questions {
				if q.Call != "KMIP Get" {
					continue
				}

				var got struct{ ID, Key string }
				check(t, json.Unmarshal(q.Answer, &got))
				if got.Key != "" {
					r.prints(got.Key+"\n", "kmip", got.ID)
					r.lists("\tdb\t"+got.ID+"\tSymmetricKey\n", "\tSymmetricKey destroyed\n")
					compared++
				}
			}

			if compared == 0 {
				t.Error("no KMIP object was compared")
			}
		})
	}
}

func TestReaderPrintsKMIPObjects(t *testing.T) {
	t.Parallel()
	r := newBackupReader(t)
	listen := func(_ int, cfg *config.Node) { cfg.KMIPListen = freeport.Addr(t) }
	c := testcluster.Start(t, testcluster.Options{Nodes: 1, TLS: true, Config: listen})
	l := leaving{r.with(c.Shares...), c}
	w := &world{author: &author{t: t, c: c}, account: c.Nodes[0].Config.OperatorAccountID}
	w.Callers = map[string]caller{"root": basic(c.AccessKeyID, c.SecretAccessKey)}
	w.kmipObjects()

	const register, get, destroy = 0x03, 0x0A, 0x14
	send := func(operation uint32, payload ...ttlv.Item) ttlv.Item {
		t.Helper()
		conn := w.dialKMIP(t, c, c.Nodes[0], "database")
		defer conn.Close()

		result := exchangeKMIP(t, conn, kmipRequest(operation, payload...))
		if result.Find(ttlv.ResultStatus).Number != 0 {
			t.Fatalf("operation %d: %s", operation, result.Find(ttlv.ResultMessage).Bytes)
		}
		return result.Find(ttlv.ResponsePayload)
	}
	attribute := func(name string, v ttlv.Item) ttlv.Item {
		return ttlv.Attribute.Of(ttlv.AttributeName.Text(name), v)
	}
	named := func(name string) ttlv.Item {
		return attribute("Name", ttlv.AttributeValue.Of(ttlv.NameValue.Text(name), ttlv.NameType.Enum(1)))
	}
	// store registers an object, and returns its ID and the value that the node returns for it.
	store := func(kind kms.ObjectType, attributes ...ttlv.Item) (id, value string) {
		t.Helper()
		data := []byte("\x00\xff" + rand.Text())
		object := ttlv.OpaqueObject.Of(ttlv.OpaqueDataType.Enum(0x80000000), ttlv.OpaqueDataValue.Bytes(data))
		path := []ttlv.Tag{ttlv.OpaqueObject, ttlv.OpaqueDataValue}
		if kind == kms.SecretDataObject {
			block := ttlv.KeyBlock.Of(ttlv.KeyFormatType.Enum(2), ttlv.KeyValue.Of(ttlv.KeyMaterial.Bytes(data)))
			object = ttlv.SecretData.Of(ttlv.SecretDataType.Enum(1), block)
			path = []ttlv.Tag{ttlv.SecretData, ttlv.KeyBlock, ttlv.KeyValue, ttlv.KeyMaterial}
		}

		made := send(register, ttlv.ObjectType.Enum(uint32(kind)), ttlv.TemplateAttribute.Of(attributes...), object)
		id = string(made.Find(ttlv.UniqueIdentifier).Bytes)
		return id, hex.EncodeToString(send(get, ttlv.UniqueIdentifier.Text(id)).Find(path...).Bytes) + "\n"
	}

	formerID, former := store(kms.SecretDataObject, named("master"))
	send(destroy, ttlv.UniqueIdentifier.Text(formerID))
	_, master := store(kms.SecretDataObject, named("master"))
	_, imported := store(kms.OpaqueObject, named("it's é"),
		attribute("Unique Identifier", ttlv.AttributeValue.Text("17")))
	l.lockstep("", "kmip create master --scope other")
	l.lockstep("", "operator snapshot save "+keptBackup)

	var listed kms.ListObjectsAnswer
	check(t, json.Unmarshal([]byte(l.lockstep("", "kmip list -o json")), &listed))
	rows := []string{"name 'master' destroyed\n", "\tOpaqueObject name \"it's é\" imported '17'\n"}
	for _, o := range listed.Objects {
		rows = append(rows, strings.Join([]string{"kmip", w.account, o.Scope, o.ID, o.Type}, "\t"))
	}
	l.lists(rows...)
	got := strings.Count("\n"+l.output("list", "--region", "us-east-1"), "\nkmip\t")
	if got != len(listed.Objects) {
		t.Errorf("the reader lists %d objects, want %d like the node", got, len(listed.Objects))
	}

	l.prints(master, "kmip", "master", "--scope", "db")
	l.prints(former, "kmip", formerID)
	l.prints(imported, "kmip", "17")
	l.prints(imported, "kmip", "it's é", "--account", w.account)
	l.refuses("more than one KMIP object", "kmip", "master")
	l.refuses("no KMIP object", "kmip", "17", "--scope", "other")
	l.refuses("no KMIP object", "kmip", "17", "--account", "111111111111")
	l.refuses("is empty", "kmip", "")
}

// refusesFile checks that the reader refuses an encrypted file, and leaves no plaintext behind.
func (r backupReader) refusesFile(reason string, content []byte) {
	r.t.Helper()
	dir := r.t.TempDir()
	r.refuses(reason, "file", r.write("bad.age", content), "--out", filepath.Join(dir, "plain"))

	left, err := os.ReadDir(dir)
	if err != nil || len(left) != 0 {
		r.t.Errorf("the refusal %q left %v, want nothing: %v", reason, left, err)
	}
}

func TestReaderRecoversFiles(t *testing.T) {
	t.Parallel()
	need.Program(t, "age")
	l := newLeaving(t)
	l.backupReader = l.with(l.c.Shares...)

	const chunk, tag = 64 << 10, 16
	large := strings.Repeat("0123456789abcdef", 3<<20/16) // whole chunks, and more than the reader scans for the header
	encrypt := func(plain, flags string) []byte { return []byte(l.lockstep(plain, "file encrypt alias/app "+flags)) }
	whole := encrypt(large, "--context db=shop")
	l.lockstep("", "key rotate alias/app")
	armored := encrypt(large+"rest", "--armor")
	files := map[string][]byte{
		"whole":   whole,
		"armored": armored,
		"empty":   encrypt("", ""),
		"context": encrypt("text", "--context é=a+b&c=%41 --context z="),
		"edited":  []byte("\ufeff\r\n" + strings.ReplaceAll(string(encrypt("text", "--armor")), "\n", "\r\n")),
	}
	spaced, err := l.command("text", "file", "encrypt", "alias/app", "--context", "a b=c d").Output()
	check(t, err)
	files["spaced"] = spaced
	l.lockstep("", "operator snapshot save "+keptBackup)

	for name, file := range files {
		l.prints("", "file", l.write(name+".age", file), "--out", name)
		got := string(l.read(l.path(name)))
		want := l.lockstep("", "file decrypt --in "+name+".age")
		if got != want {
			t.Errorf("%s: got %d bytes %.20q, want %d bytes %.20q", name, len(got), got, len(want), want)
		}
	}
	info, err := os.Stat(l.path("whole"))
	check(t, err)
	if info.Mode().Perm() != 0o600 {
		t.Errorf("the plaintext has mode %v, want 0600", info.Mode())
	}
	l.refuses("exists", "file", "empty.age", "--out", "whole")

	replaced := func(old, with string) []byte { return bytes.Replace(whole, []byte(old), []byte(with), 1) }
	flipped := bytes.Clone(whole)
	flipped[len(whole)/2] ^= 1
	payload := len(whole) - len(large)/chunk*(chunk+tag)
	for _, file := range [][]byte{flipped, whole[:len(whole)-1], whole[:len(whole)-chunk-tag], whole[:payload],
		slices.Concat(whole, []byte{0}), armored[:len(armored)/2], replaced(":us-east-1:", ":us-east-2:")} {
		l.refusesFile("truncated or altered", file)
	}
	l.refusesFile("header is truncated", whole[:100])
	l.refusesFile("context is wrong", replaced("db=shop", "db=shoe"))
	l.refusesFile("later format", replaced("lockstep v1", "lockstep v2"))
	l.refusesFile("not an age file", l.read(l.path("data.key")))
	l.refusesFile("not encrypted under a Lockstep key", replaced("-> lockstep", "-> other"))
	l.lockstep("", "key create --alias alias/later")
	l.refusesFile("no material of key", []byte(l.lockstep("text", "file encrypt alias/later")))

	// One key that is in the backup is enough for a file with several recipients.
	var several bytes.Buffer
	writer, err := age.Encrypt(&several, keyRecipient{l, "alias/later"}, keyRecipient{l, "alias/app"})
	check(t, err)
	_, err = writer.Write([]byte("for both"))
	check(t, err)
	check(t, writer.Close())
	l.prints("", "file", l.write("several.age", several.Bytes()), "--out", "several")
	got := string(l.read(l.path("several")))
	want := l.lockstep("", "file decrypt --in several.age")
	if got != want {
		t.Errorf("the file with two recipients holds %q, want %q", got, want)
	}
}

// keyRecipient writes the stanza that FORMAT.md specifies.
type keyRecipient struct {
	leaving
	key string
}

func (k keyRecipient) Wrap(fileKey []byte) ([]*age.Stanza, error) {
	a, err := k.c.Client().Encrypt(background(k.t), &kms.EncryptRequest{KeyID: k.key, Plaintext: fileKey,
		EncryptionContext: map[string]string{"lockstep:purpose": "file"}})
	if err != nil {
		return nil, err
	}
	return []*age.Stanza{{Type: "lockstep", Args: []string{"v1", a.KeyID}, Body: a.CiphertextBlob}}, nil
}

// importFromVault gives a key version 1 of a transit key, with its HMAC key.
func (l leaving) importFromVault(key string) {
	cl := l.c.Client()
	p, err := cl.GetParametersForImport(background(l.t), &kms.GetParametersForImportRequest{KeyID: key,
		WrappingAlgorithm: "RSAES_OAEP_SHA_256", WrappingKeySpec: kms.RSA2048})
	check(l.t, err)
	public, err := x509.ParsePKIXPublicKey(p.PublicKey)
	check(l.t, err)
	material := bytes.Repeat([]byte{7}, 32)
	wrapped, err := rsa.EncryptOAEP(sha256.New(), rand.Reader, public.(*rsa.PublicKey), material, nil)
	check(l.t, err)

	_, err = cl.ImportKeyMaterial(background(l.t), &kms.ImportKeyMaterialRequest{KeyID: key,
		ImportToken: p.ImportToken, EncryptedKeyMaterial: wrapped, ExpirationModel: "KEY_MATERIAL_DOES_NOT_EXPIRE",
		Vault: &kms.VaultImport{Version: 1, Cipher: kms.VaultAES256, EncryptedHMACKey: wrapped}})
	check(l.t, err)
}

func TestReaderNamesWhatItOmits(t *testing.T) {
	t.Parallel()
	l := newLeaving(t)
	l.backupReader = l.with(l.c.Shares...)
	w := &world{author: &author{t: t, c: l.c}}
	w.Callers = map[string]caller{"root": basic(l.c.AccessKeyID, l.c.SecretAccessKey)}
	moved := w.key(`{"origin":"EXTERNAL"}`)
	empty := w.key(`{"origin":"EXTERNAL"}`)
	l.importFromVault(moved)
	l.lockstep("", "operator snapshot save "+keptBackup)

	l.lists(moved+"\tthe HMAC key that version 1 had in Vault\n", empty+"\tthe backup has no material",
		"\nomitted\t-\t-\taccess keys\trecords 1\n", "\tmetadata of secrets\trecords 1\n")

	r, _ := keptReader(t, released.Last)
	r.lists("\tthe key is in an external key store", "\tkey policies\t", "\tchanges that a rejoin left open\t")
	got := r.output("list")
	if strings.Contains(got, "unknown records") {
		t.Errorf("the reader has no name for a kind of the last release:\n%s", got)
	}

	// A reader that has never heard of a kind still names it.
	const program = "read_backup.py"
	r.write(program, bytes.Replace(r.read(r.path(program)), []byte(`5: "access keys", `), nil, 1))
	r.lists("\tunknown records of kind 5\t")
}
