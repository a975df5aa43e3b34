//go:build long

package availability

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/rpc"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	vault "github.com/hashicorp/vault/api"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
	"github.com/lockstep-kms/lockstep/integration/clients/launch"
	"github.com/lockstep-kms/lockstep/integration/clients/need"
)

const (
	keyAlias = "alias/app"
	value    = `{"password":"correct horse"}` // of every plaintext and secret
)

// client makes calls over its own connections, with its library's default retries. The operation is "encrypt" or
// "decrypt" with the name of a key, or "read" or "write" with the name of a secret.
type client func(ctx context.Context, operation, name string, data []byte) ([]byte, error)

// createUser creates a user with only the permissions that the clients need, and returns ACCESS_KEY_ID.SECRET.
func createUser(t *testing.T, c *cluster.Cluster, name string) string {
	return strings.TrimSpace(c.Script(t, "user="+name+`
lockstep user create $user >&2
lockstep user policy put $user app - >&2 <<'END'
{"Version": "2012-10-17", "Statement": [
  {"Effect": "Allow", "Action": ["kv:GetSecret", "kv:PutSecret"], "Resource": "arn:aws:kv:*:*:secret/app/*"},
  {"Effect": "Allow", "Action": ["kms:Encrypt", "kms:Decrypt", "kms:CreateKey"], "Resource": "*"}]}
END
lockstep access-key create $user -o json | jq -r '.access_key.access_key_id + "." + .secret_access_key'`))
}

// startHAProxy runs the manual's configuration after Debian's defaults, and returns the URLs of its two ports.
func startHAProxy(t *testing.T, c *cluster.Cluster, page *cluster.Manual) (awsURL, vaultURL string) {
	program := need.Program(t, "haproxy")
	debian, err := os.ReadFile("/etc/haproxy/haproxy.cfg")
	must(t, err)
	_, defaults, _ := strings.Cut(string(debian), "\ndefaults\n") // The earlier part configures the system service.
	stats := cluster.SpareAddress(t)
	config := "global\nstats socket " + stats + "\ndefaults\n" + defaults
	page.Run(`lockstep cert server lb --host 127.0.0.1 --ca "$CA" --out .; cat lb.pem lb-key.pem >kms.pem`,
		"CA="+filepath.Dir(c.CAFile))
	add := func(bind string, port int, nodes []string) string {
		addr := cluster.SpareAddress(t)
		names := []string{bind, "bind " + addr, "/etc/haproxy/kms.pem", "kms.pem", "/etc/lockstep/ca.pem", c.CAFile,
			fmt.Sprint("127.0.0.1:", port-1), cluster.SpareAddress(t)} // The last is the relay of health checks.
		for n, url := range nodes {
			names = append(names, fmt.Sprintf("kms%d.example.com:%d", n+1, port), strings.TrimPrefix(url, "https://"))
		}
		config += page.Block(bind, names...)
		return addr
	}
	awsAddr := add("bind :443", 8200, c.Nodes)
	vaultAddr := add("bind :8400", 8400, c.Vault)
	page.Start(nil, program, "-db", "-f", page.Write("haproxy.cfg", config))
	page.Await("the first health checks", func() error { return checksPassed(stats, 2*len(c.Nodes)) })
	return "https://" + awsAddr, "https://" + vaultAddr
}

// checksPassed asks HAProxy's stats socket whether the given number of servers have passed their last health check.
func checksPassed(socket string, want int) error {
	conn, err := net.Dial("tcp", socket)
	if err != nil {
		return err
	}
	defer conn.Close()

	fmt.Fprintln(conn, "show stat")
	stats, err := io.ReadAll(conn)
	if got := strings.Count(string(stats), "L7OK,"); got != want {
		return fmt.Errorf("%d of %d have passed: %v", got, want, err)
	}
	return nil
}

// goClients starts integration/goclients, and returns a function that creates a client in that process.
func goClients(t *testing.T, c *cluster.Cluster) func() client {
	dir := t.TempDir()
	must(t, launch.Build(t.Context(), dir, "integration/goclients"))
	cmd := exec.CommandContext(t.Context(), filepath.Join(dir, "goclients"), append([]string{c.CAFile}, c.Nodes...)...)
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	must(t, err)
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() { cmd.Wait() })
	process := rpc.NewClient(struct {
		io.Reader
		io.WriteCloser
	}{out, in})
	type rpcRequest struct {
		Client                 int
		Deadline               time.Time
		Token, Operation, Name string
		Data                   []byte
	}
	token := createUser(t, c, "go")
	created := 0
	return func() client {
		created++
		number := created
		return func(ctx context.Context, operation, name string, data []byte) (out []byte, err error) {
			deadline, _ := ctx.Deadline()
			err = process.Call("Clients.Call", rpcRequest{number, deadline, token, operation, name, data}, &out)
			return out, err
		}
	}
}

func awsClients(t *testing.T, c *cluster.Cluster, url string) func() client {
	id, secret, _ := strings.Cut(createUser(t, c, "aws"), ".")
	ca, err := os.ReadFile(c.CAFile)
	must(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	trust := func(tr *http.Transport) { tr.TLSClientConfig = &tls.Config{RootCAs: roots} }
	return func() client {
		return awsClient{kms.NewFromConfig(aws.Config{Region: c.Region, BaseEndpoint: &url,
			Credentials: credentials.NewStaticCredentialsProvider(id, secret, ""),
			HTTPClient:  awshttp.NewBuildableClient().WithTransportOptions(trust)})}.call
	}
}

type awsClient struct{ *kms.Client }

func (c awsClient) call(ctx context.Context, operation, name string, data []byte) ([]byte, error) {
	switch operation {
	case "encrypt":
		out, err := c.Encrypt(ctx, &kms.EncryptInput{KeyId: &name, Plaintext: data})
		if err != nil {
			return nil, err
		}
		return out.CiphertextBlob, nil
	case "decrypt":
		out, err := c.Decrypt(ctx, &kms.DecryptInput{KeyId: &name, CiphertextBlob: data})
		if err != nil {
			return nil, err
		}
		return out.Plaintext, nil
	}
	// The AWS API has no secrets, so a write creates a key.
	_, err := c.CreateKey(ctx, &kms.CreateKeyInput{Description: &name})
	return nil, err
}

func vaultClients(t *testing.T, c *cluster.Cluster, url string) func() client {
	token := createUser(t, c, "vault")
	return func() client { return newVaultClient(t, c, url, token).call }
}

type vaultClient struct{ *vault.Client }

func newVaultClient(t *testing.T, c *cluster.Cluster, url, token string) vaultClient {
	config := vault.DefaultConfig()
	config.Address = url
	must(t, config.ConfigureTLS(&vault.TLSConfig{CACert: c.CAFile}))
	v, err := vault.NewClient(config)
	must(t, err)
	v.SetToken(token)
	return vaultClient{v}
}

func (c vaultClient) call(ctx context.Context, operation, name string, data []byte) ([]byte, error) {
	mount, path, _ := strings.Cut(name, "/")
	switch operation {
	case "encrypt":
		out, err := c.Logical().WriteWithContext(ctx, "transit/encrypt/"+path, map[string]any{"plaintext": data})
		if err != nil {
			return nil, err
		}
		return fmt.Append(nil, out.Data["ciphertext"]), nil
	case "decrypt":
		in := map[string]any{"ciphertext": string(data)}
		out, err := c.Logical().WriteWithContext(ctx, "transit/decrypt/"+path, in)
		if err != nil {
			return nil, err
		}
		return base64.StdEncoding.DecodeString(fmt.Sprint(out.Data["plaintext"]))
	case "read":
		out, err := c.KVv2(mount).Get(ctx, path)
		if err != nil {
			return nil, err
		}
		return json.Marshal(out.Data)
	}
	_, err := c.Logical().WriteWithContext(ctx, mount+"/data/"+path, map[string]any{"data": json.RawMessage(data)})
	return nil, err
}
