package integration

import (
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
)

// Equal requests within one second have the same signature. Every door carries out each, unless they share an id.
func TestEqualSignedChanges(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Nodes: 1})
	root := aws.Credentials{AccessKeyID: c.AccessKeyID, SecretAccessKey: c.SecretAccessKey}
	second := time.Now()
	var idHeader, id string
	post := func(service, path, body string, header http.Header) {
		t.Helper()
		q, err := http.NewRequestWithContext(background(t), "POST", c.Nodes[0].APIAddr+path, strings.NewReader(body))
		check(t, err)
		q.Header = header
		if idHeader != "" {
			q.Header.Set(idHeader, id)
		}
		sum := sha256.Sum256([]byte(body))
		hash := hex.EncodeToString(sum[:])
		check(t, v4.NewSigner().SignHTTP(q.Context(), root, q, hash, service, "us-east-1", second))
		r, err := http.DefaultClient.Do(q)
		check(t, err)
		defer r.Body.Close()
		if r.StatusCode != http.StatusOK {
			t.Fatalf("%s %s: %s", path, body, r.Status)
		}
	}
	key := createKey(t, c.Client(), "switched")
	keyIsOn := func() bool {
		_, err := c.Client().Encrypt(background(t), &kms.EncryptRequest{KeyID: key, Plaintext: []byte("x")})
		return err == nil
	}
	_, err := c.Client().CreateUser(background(t), &kms.CreateUserRequest{Name: "ann"})
	check(t, err)
	made, err := c.Client().CreateAccessKey(background(t), &kms.IdentityRequest{Name: "ann"})
	check(t, err)
	user := c.NewClient(made.AccessKey.AccessKeyID, string(made.SecretAccessKey), c.Nodes[0])

	for _, door := range []struct {
		name, off, on string
		set           func(string)
		isOn          func() bool
	}{
		{"REST", "disable", "enable", func(verb string) {
			post("kms", "/v1/keys/"+key+"/"+verb, "", http.Header{})
		}, keyIsOn},
		{"KMS", "DisableKey", "EnableKey", func(operation string) {
			post("kms", "/", `{"KeyId":"`+key+`"}`, http.Header{
				"Content-Type": {"application/x-amz-json-1.1"}, "X-Amz-Target": {"TrentService." + operation}})
		}, keyIsOn},
		{"IAM", "Inactive", "Active", func(status string) {
			form := "Action=UpdateAccessKey&Version=2010-05-08&UserName=ann&AccessKeyId=" + made.AccessKey.AccessKeyID
			post("iam", "/", form+"&Status="+status, http.Header{"Content-Type": {"application/x-www-form-urlencoded"}})
		}, func() bool {
			_, err := user.GetCallerIdentity(background(t))
			return err == nil
		}},
	} {
		for _, idHeader = range []string{"", "Amz-Sdk-Invocation-Id", "Idempotency-Key"} {
			for _, step := range []string{door.off, door.on, door.off} {
				id = step
				door.set(step)
			}
			if on := door.isOn(); on != (idHeader != "") {
				t.Errorf("%s with the id in %q: after off, on and off again, on is %v", door.name, idHeader, on)
			}
		}
	}
}
