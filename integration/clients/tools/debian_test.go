package tools

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
	"github.com/lockstep-kms/lockstep/integration/clients/need"
)

// probe skips the test unless a check for Debian's packages succeeds. In CI it fails the test instead.
func probe(t *testing.T, packages, program string, args ...string) {
	t.Helper()
	if out, ok := userOf(t, program, nil).try(args...); !ok {
		need.Missing(t, "install %s: %s", packages, out)
	}
}

// sample returns the code block of a page in docs/integrations that contains marker, pointed at the cluster.
// The block must set an endpoint: these clients ignore AWS_ENDPOINT_URL and would call AWS.
func sample(t *testing.T, c *cluster.Cluster, pageName, marker string) string {
	t.Helper()
	page := c.Manual(t, "integrations/"+pageName)
	code := page.Block(marker, "kms.example.com:8200", strings.TrimPrefix(c.URL, "https://"))
	return strings.ReplaceAll(code, "/etc/lockstep/ca.pem", c.CAFile)
}

// disable disables a key and waits until every node has applied the change. It relies on DescribeKey being
// linearizable.
func disable(t *testing.T, c *cluster.Cluster, key string) {
	t.Helper()
	if _, err := kms.NewFromConfig(c.Config(t)).DisableKey(t.Context(), &kms.DisableKeyInput{KeyId: &key}); err != nil {
		t.Fatal(err)
	}
	for _, node := range c.Nodes {
		if _, err := kms.NewFromConfig(c.ConfigFor(t, node)).DescribeKey(t.Context(), &kms.DescribeKeyInput{KeyId: &key}); err != nil {
			t.Fatal(err)
		}
	}
}

// TestAnsible checks that the playbook creates the key, and that a second run finds nothing to change.
func TestAnsible(t *testing.T) {
	probe(t, "ansible and python3-boto3", "/usr/bin/python3", "-c", "import boto3, ansible_collections.amazon.aws")
	c := cluster.GetTLS(t)
	u := userOf(t, "/usr/bin/ansible-playbook", c.Env()).with("LC_ALL=C.UTF-8")
	u = u.with("ANSIBLE_REMOTE_TMP=" + u.dir)
	u.write("keys.yaml", sample(t, c, "README.md", "amazon.aws.kms_key"))
	for _, want := range []string{"changed=1", "changed=0"} {
		if out := u.run("keys.yaml"); !strings.Contains(out, want) {
			t.Fatalf("want %s: %s", want, out)
		}
	}
	client := kms.NewFromConfig(c.Config(t))
	key, err := client.DescribeKey(t.Context(), &kms.DescribeKeyInput{KeyId: aws.String("alias/orders")})
	if err != nil {
		t.Fatal(err)
	}
	rotation, err := client.GetKeyRotationStatus(t.Context(), &kms.GetKeyRotationStatusInput{KeyId: key.KeyMetadata.KeyId})
	if err != nil || !rotation.KeyRotationEnabled {
		t.Errorf("rotation: %+v, %v", rotation, err)
	}
	tags, err := client.ListResourceTags(t.Context(), &kms.ListResourceTagsInput{KeyId: key.KeyMetadata.KeyId})
	if err != nil || len(tags.Tags) != 1 || *tags.Tags[0].TagValue != "shop" {
		t.Errorf("tags: %+v, %v", tags, err)
	}
}

// TestAnsibleLifecycle runs a playbook that checks its own results.
func TestAnsibleLifecycle(t *testing.T) {
	probe(t, "ansible, python3-boto3 and python3-hvac", "/usr/bin/python3", "-c",
		"import boto3, hvac, ansible_collections.amazon.aws")
	playbook, err := filepath.Abs("testdata/ansible.yaml")
	if err != nil {
		t.Fatal(err)
	}
	c := cluster.GetTLS(t)
	u := userOf(t, "/usr/bin/ansible-playbook", c.Env()).with(vaultEnv(c)...)
	// AWS_URL keeps a module that the playbook's defaults miss from calling AWS.
	u.with("LC_ALL=C.UTF-8", "ANSIBLE_REMOTE_TMP="+u.dir, "ANSIBLE_PIPELINING=1", "AWS_URL="+c.URL).
		run(playbook, "-e", "endpoint="+c.URL, "-e", "vault="+c.Vault[0])
}

// bucket stands in for S3. It holds one object with its metadata.
type bucket struct {
	sync.Mutex
	header http.Header
	body   []byte
}

func (b *bucket) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	b.Lock()
	defer b.Unlock()
	if r.Method == http.MethodPut {
		b.header = r.Header.Clone()
		b.body, _ = io.ReadAll(r.Body) // a short body fails decryption
		return
	}
	for name, values := range b.header {
		if strings.HasPrefix(name, "X-Amz-Meta-") {
			w.Header()[name] = values
		}
	}
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(b.body)) // the client fetches the GCM tag by range
}

func TestRubyS3Encryption(t *testing.T) {
	probe(t, "ruby and ruby-aws-sdk-s3", "/usr/bin/ruby", "-e", `require "aws-sdk-s3"`)
	c := cluster.GetTLS(t)
	key := newKey(t, c, c.Region)
	if _, err := kms.NewFromConfig(c.Config(t)).CreateAlias(t.Context(), &kms.CreateAliasInput{AliasName: aws.String("alias/objects"), TargetKeyId: &key}); err != nil {
		t.Fatal(err)
	}
	var stored bucket
	s3 := httptest.NewServer(&stored)
	defer s3.Close()
	u := userOf(t, "/usr/bin/ruby", c.Env())
	u.write("objects.rb", `require "aws-sdk-s3"
s3 = Aws::S3::Client.new(endpoint: ARGV.fetch(0), force_path_style: true)
`+sample(t, c, "README.md", "EncryptionV2"))
	if out := u.run("objects.rb", s3.URL); out != "three apples\n" {
		t.Errorf("read back %q", out)
	}
	stored.Lock()
	if len(stored.body) == 0 || bytes.Contains(stored.body, []byte("apples")) {
		t.Errorf("the bucket holds %q", stored.body)
	}
	stored.Unlock()
	disable(t, c, key)
	u.refused([]string{"DisabledException"}, "objects.rb", s3.URL)
}

// TestMongoFieldEncryption exercises libmongocrypt, which has its own HTTP client code and SigV4 signer that no AWS SDK
// shares.
func TestMongoFieldEncryption(t *testing.T) {
	probe(t, "python3-bson and libmongocrypt0", "/usr/bin/python3", "-c",
		`import bson, ctypes; ctypes.CDLL("libmongocrypt.so.0")`)
	c := cluster.GetTLS(t)
	key := newKey(t, c, c.Region)
	script, err := filepath.Abs("testdata/mongocrypt.py")
	if err != nil {
		t.Fatal(err)
	}
	u := userOf(t, "/usr/bin/python3", c.Env())
	settings := sample(t, c, "storage.md", "master_key")
	u.write("settings.py", strings.ReplaceAll(settings, "arn:aws:kms:us-east-1:111122223333:key/KEY-ID", key))
	u.run(script, "encrypt", "three apples")
	if strings.Contains(u.read("field.bson"), "apples") {
		t.Error("the field is not encrypted")
	}
	if out := u.run(script, "decrypt"); out != "three apples\n" {
		t.Errorf("decrypted %q", out)
	}
	disable(t, c, key)
	u.refused([]string{"is disabled"}, script, "decrypt")
}
