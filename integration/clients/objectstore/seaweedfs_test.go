package objectstore

import (
	"fmt"
	"net"
	"os"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
)

func TestMain(m *testing.M) { cluster.Main(m) }

// weed returns the path of the SeaweedFS server, which is available neither from Debian nor through 'go install'.
func weed(t *testing.T) string {
	path := os.Getenv("LOCKSTEP_WEED")
	if path == "" {
		t.Skip("set LOCKSTEP_WEED to the absolute path of SeaweedFS's program, weed")
	}
	return path
}

// startStore starts SeaweedFS on loopback with the settings from the documentation, and returns the environment for its
// client.
func startStore(t *testing.T, program string, c *cluster.Cluster, m *cluster.Manual) []string {
	m.Write("s3.json", m.Block("default_provider", "https://kms.example.com:8200", c.URL,
		"ACCESS-KEY-ID", m.Run("jq -r .access_key.access_key_id credentials"), "SECRET-ACCESS-KEY", m.Run("jq -r .secret_access_key credentials"),
		`"kms":`, `"identities": [{"name": "shop", "credentials": [{"accessKey": "shop", "secretKey": "secret"}], "actions": ["Admin"]}], "kms":`))
	m.Run("mkdir data")
	args := []string{"-logtostderr", "server", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-dir=data", "-master.volumeSizeLimitMB=64",
		"-volume.max=32", "-s3", "-s3.config=s3.json", "-s3.port.iceberg=0", "-s3.port.lance=0", "-s3.localSocket=s3.sock", "-filer.localSocket=filer.sock"}
	addrs := map[string]string{}
	for _, flag := range strings.Fields("master.port master.port.grpc volume.port volume.port.grpc filer.port filer.port.grpc s3.port s3.port.grpc") {
		addrs[flag] = cluster.SpareAddress(t)
		_, port, _ := net.SplitHostPort(addrs[flag])
		args = append(args, "-"+flag+"="+port)
	}
	m.Start([]string{"AWS_EC2_METADATA_DISABLED=true", "AWS_CA_BUNDLE=" + c.CAFile}, program, args...)
	m.Await("SeaweedFS listens", func() error {
		conn, err := net.Dial("tcp", addrs["s3.port"])
		if err != nil {
			return err
		}
		return conn.Close()
	})
	url := "http://" + addrs["s3.port"]
	return append(c.EnvFor(url), "S3="+url, "AWS_ACCESS_KEY_ID=shop", "AWS_SECRET_ACCESS_KEY=secret", "AWS_MAX_ATTEMPTS=1")
}

func TestSeaweedFS(t *testing.T) {
	program := weed(t)
	c := cluster.Start(t, cluster.Options{TLS: true})
	m := c.Manual(t, "integrations/storage.md")
	m.Run(m.Block("user create seaweedfs"))
	env := startStore(t, program, c, m)
	run := func(script string) {
		t.Helper()
		m.Run(`s3() { aws --endpoint-url "$S3" s3 "$@"; }; put() { s3 cp $1 s3://shop/$1; }; get() { s3 cp s3://shop/$1 - | cmp - $1; }; `+script, env...)
	}
	for _, name := range []string{"plain", "before", "after", "refused"} {
		m.Write(name, "content-of-"+name)
	}
	m.Write("large", strings.Repeat("content-of-large", 1<<20)) // large enough for a multipart upload

	run("s3 mb s3://shop; put plain")
	run(m.Block("put-bucket-encryption"))
	run("put before; put large; lockstep key rotate alias/objects --wait all; put after; get before; get after; get large")
	run("lockstep key disable alias/objects --wait all; get plain; if get before || put refused; then exit 1; fi")
	run("lockstep key enable alias/objects --wait all; get before")
	if got := m.Run("grep -rahoE 'content-of-(plain|before|after|large|refused)' data | sort -u"); got != "content-of-plain" {
		t.Errorf("in clear on the disk: %q; want only the object from before the default key", got)
	}

	m.Await("every use is on the trail", func() error {
		trail := m.Run(`lockstep audit search --all -o json --principal $(jq -r .access_key.access_key_id credentials) |
			jq -r '.events[] | "\(.eventName) \(.errorCode // "ok") \(.requestParameters.encryptionContext["aws:s3:arn"])"'`)
		trail = strings.ReplaceAll(trail, "arn:aws:s3:::shop/", "")
		for use, least := range map[string]int{"GenerateDataKey ok before": 1, "GenerateDataKey ok after": 1, "GenerateDataKey ok large": 1,
			"Decrypt ok before": 2, "Decrypt ok after": 1, "Decrypt ok large": 1, "Decrypt key_disabled before": 1, "GenerateDataKey key_disabled refused": 1} {
			if strings.Count(trail, use) < least {
				return fmt.Errorf("want %d of %q in\n%s", least, use, trail)
			}
		}
		return nil
	})
	for n := range c.Nodes {
		c.Kill(t, n)
		run("get before")
		c.Restart(t, n)
	}
}
