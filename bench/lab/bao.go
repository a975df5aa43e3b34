package lab

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
)

// API is a JSON API that takes a Vault token, or no credentials.
type API struct {
	URL, Token string
	Client     *http.Client
}

// Call makes a request, and decodes the response unless answer is nil or a *[]byte. Without a body it is a GET.
func (a API) Call(ctx context.Context, path, body string, answer any) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	method := http.MethodPost
	if body == "" {
		method = http.MethodGet
	}
	q, err := http.NewRequestWithContext(ctx, method, a.URL+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	q.Header.Set("X-Vault-Token", a.Token)
	r, err := a.Client.Do(q)
	if err != nil {
		return err
	}
	defer r.Body.Close()
	text, err := io.ReadAll(io.LimitReader(r.Body, 64<<20))
	if r.StatusCode/100 != 2 {
		return &StatusError{method + " " + a.URL + path, r.StatusCode, text}
	}
	if err != nil || answer == nil {
		return err
	}
	if raw, ok := answer.(*[]byte); ok {
		*raw = text
		return nil
	}
	return json.Unmarshal(text, answer)
}

const baoConfig = `
api_addr     = "%[1]s://127.0.0.1:%[2]d"
cluster_addr = "https://127.0.0.1:%[3]d"
listener "tcp" {
  address         = "127.0.0.1:%[2]d"
  cluster_address = "127.0.0.1:%[3]d"
  %[4]s
}
storage "raft" {
  path = %[5]q
  retry_join {
    leader_api_addr = %[6]q
    leader_ca_cert  = %[8]q
  }
}
audit "file" "trail" {
  options { file_path = %[7]q }
}
`

// Bao is an OpenBao cluster with Raft storage, an audit file, and KV version 2 at kv/.
type Bao struct {
	Program, Dir    string
	BasePort, Nodes int          // It uses up to 20 ports.
	TLS             *Certificate // nil for plain HTTP

	API       // the active node with the root token, after Start
	PIDs      []int
	processes []*launch.Process
}

// Start runs the nodes and waits until they accept secrets. Call Close even if it fails.
func (b *Bao) Start(ctx context.Context) error {
	scheme, listener, client := "http", "tls_disable = true", http.DefaultClient
	ca := ""
	if b.TLS != nil {
		ca = b.TLS.CA
		scheme, client = "https", b.TLS.HTTPClient(64)
		listener = fmt.Sprintf("tls_cert_file = %q\ntls_key_file = %q", b.TLS.CertFile, b.TLS.KeyFile)
	}
	node := func(i int) API {
		return API{URL: fmt.Sprintf("%s://127.0.0.1:%d", scheme, b.BasePort+i), Client: client}
	}
	b.API = node(0)
	for i := range b.Nodes {
		dir, err := os.MkdirTemp(b.Dir, "bao-")
		if err != nil {
			return err
		}
		config := fmt.Appendf(nil, baoConfig, scheme, b.BasePort+i, b.BasePort+10+i, listener, dir, b.URL,
			filepath.Join(b.Dir, "bao.audit"), ca)
		if err := os.WriteFile(dir+".hcl", config, 0o600); err != nil {
			return err
		}
		p, err := launch.Start(exec.Command(b.Program, "server", "-config", dir+".hcl"))
		if err != nil {
			return err
		}
		b.processes, b.PIDs = append(b.processes, p), append(b.PIDs, p.PID())
	}
	var made struct {
		Keys  []string
		Token string `json:"root_token"`
	}
	// Each step fails harmlessly until those before it are done, and once it is done itself.
	return b.processes[0].Await(ctx, 2*time.Minute, func() bool {
		if made.Keys == nil && b.Call(ctx, "/v1/sys/init", `{"secret_shares":1,"secret_threshold":1}`, &made) != nil {
			return false
		}
		b.Token = made.Token
		for i := range b.Nodes {
			_ = node(i).Call(ctx, "/v1/sys/unseal", `{"key":"`+made.Keys[0]+`"}`, nil)
		}
		_ = b.Call(ctx, "/v1/sys/mounts/kv", `{"type":"kv-v2"}`, nil)
		var state struct{ Data struct{ Voters []string } }
		return Pause(ctx, time.Second) == nil &&
			b.Call(ctx, "/v1/sys/storage/raft/autopilot/state", "", &state) == nil &&
			len(state.Data.Voters) == b.Nodes && b.Call(ctx, "/v1/kv/data/ready", `{"data":{"a":"b"}}`, nil) == nil
	})
}

// Close kills the nodes.
func (b *Bao) Close() {
	for _, p := range b.processes {
		p.Kill()
	}
}
