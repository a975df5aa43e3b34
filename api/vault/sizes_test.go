package vault

import (
	"encoding/base64"
	"regexp"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/kms"
)

// limitedTo returns a caller whose node has the given max_plaintext_bytes.
func (c caller) limitedTo(setting int) caller {
	c.door = New(Config{Service: c.node.Service, Node: c, Door: door.New(door.Config{}), MaxPlaintext: setting,
		DefaultPlaintext: kms.MaxPlaintext}).Handler()
	return c
}

func plaintextField(size int) string {
	return `"plaintext":"` + base64.StdEncoding.EncodeToString(make([]byte, size)) + `"`
}

func TestThePlaintextLimitAppliesToEachItem(t *testing.T) {
	newCaller(t).limitedTo(4096).
		transit("encrypt/k", `"batch_input":[{%s},{%s}]`, plaintextField(4097), plaintextField(4096)).
		is(400, "longer than 4096", "vault:v1:")
}

func TestOnlyEncryptionDependsOnThePlaintextLimit(t *testing.T) {
	c := newCaller(t).limitedTo(0)
	largest := plaintextField(kms.MaxPlaintext)
	made := c.transit("encrypt/new", "%s", largest).is(200)
	text := regexp.MustCompile(`vault:v1:[^"]+`).FindString(made.Body.String())
	c.transit("encrypt/new", "%s", plaintextField(kms.MaxPlaintext+1)).is(400, "longer than 524288")

	c = c.limitedTo(4096)
	c.transit("encrypt/new", "%s", plaintextField(4097)).is(400, "longer than 4096")
	for _, form := range []string{`"ciphertext":%q`, `"batch_input":[{"ciphertext":%q}]`} {
		c.transit("decrypt/new", form, text).is(200, largest)
		c.transit("rewrap/new", form, text).is(200)
	}
	again := c.direct(kms.OpReEncrypt, &kms.ReEncryptRequest{SourceKeyID: "alias/new", KeyID: "alias/new",
		CiphertextBlob: []byte(text)}).(*kms.ReEncryptAnswer)
	batch := c.direct(kms.OpDecrypt, &kms.DecryptBatchRequest{
		Items: []kms.DecryptItem{{CiphertextBlob: again.CiphertextBlob}}}).(*kms.BatchAnswer)
	if got := batch.Results[0]; len(got.Plaintext) != kms.MaxPlaintext {
		t.Error(got.Error)
	}
}

func TestWritersAreWarnedOfTheVersionLimit(t *testing.T) {
	c := newCaller(t)
	c.direct(kms.OpCreateMount, &kms.CreateMountRequest{Path: "apps", Type: kms.MountKV})
	const value = `{"data":{"a":"b"}}`
	for range 224 {
		c.send("PUT", "apps/data/a", value).is(200, `"warnings":null`)
	}
	c.send("PUT", "apps/data/a", value).is(200, "has 225 versions")
	c.send("PATCH", "apps/data/a", value).is(200, "has 226 versions")
	c.direct(kms.OpUpdateMount, &kms.UpdateMountRequest{Path: "apps", DropOldest: new(true)})
	c.send("PUT", "apps/data/a", value).is(200, `"warnings":null`)

	c.send("POST", "sys/mounts/old", `{"type":"kv"}`).is(204)
	c.direct(kms.OpUpdateMount, &kms.UpdateMountRequest{Path: "old", MaxVersions: new(0), DropOldest: new(false)})
	for i := range 225 {
		got := c.send("PUT", "old/a", value).is(204).Header().Values(headerWarning)
		if i < 224 && got != nil || i == 224 && (len(got) != 1 || !strings.Contains(got[0], "has 225 versions")) {
			t.Fatalf("write %d to KV version 1: %q", i+1, got)
		}
	}
}
