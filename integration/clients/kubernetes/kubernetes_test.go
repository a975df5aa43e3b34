// Package kubernetes tests 'lockstep kubernetes' with the code that kube-apiserver uses to encrypt its storage.
package kubernetes

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apiserver/pkg/server/options/encryptionconfig"
	"k8s.io/apiserver/pkg/storage/value"
	"k8s.io/apiserver/pkg/storage/value/encrypt/envelope/kmsv2"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
)

func TestMain(m *testing.M) { cluster.Main(m) }

const secret = "the password of the database"

var etcdKey = value.DefaultContext("/registry/secrets/default/db")

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// apiServer is the storage encryption layer of one API server. A new apiServer has no cached seed, so it must call the
// plugin.
type apiServer struct {
	ctx context.Context
	*encryptionconfig.EncryptionConfiguration
}

func startAPIServer(t *testing.T, file string) apiServer {
	t.Helper()
	config, err := encryptionconfig.LoadEncryptionConfig(t.Context(), file, false, "test")
	check(t, err)
	return apiServer{t.Context(), config}
}

func (s apiServer) secrets() value.Transformer {
	return s.Transformers[schema.GroupResource{Resource: "secrets"}]
}

func (s apiServer) health() error {
	return s.HealthChecks[0].Check(httptest.NewRequest("GET", "/healthz", nil))
}

func (s apiServer) write() ([]byte, error) {
	return s.secrets().TransformToStorage(s.ctx, []byte(secret), etcdKey)
}

// read checks that stored decrypts to the secret, and whether it is reported as stale because it uses an earlier
// key_id.
func (s apiServer) read(stored []byte, wantStale bool) error {
	got, stale, err := s.secrets().TransformFromStorage(s.ctx, stored, etcdKey)
	if err == nil && (string(got) != secret || stale != wantStale) {
		err = fmt.Errorf("read %q, stale %v", got, stale)
	}
	return err
}

func TestAPIServer(t *testing.T) {
	c := cluster.Start(t, cluster.Options{TLS: true})
	m := c.Manual(t, "integrations/kubernetes-secrets.md")
	m.Run(m.Block("user create"))
	config := m.Write("encryption.yaml", m.Block("EncryptionConfiguration", "/run/lockstep-kubernetes", m.Dir))
	socket := m.Dir + "/kms.sock"
	leader := m.Leader()
	leaderFirst := strings.Join(slices.Concat(c.Nodes[leader:], c.Nodes[:leader]), ",")

	direct, err := kmsv2.NewGRPCService(t.Context(), "unix://"+socket, "direct", 3*time.Second)
	check(t, err)
	awaitStatus := func(want codes.Code) {
		t.Helper()
		m.Await("Status answers "+want.String(), func() error {
			if _, err := direct.Status(t.Context()); status.Code(err) != want {
				return fmt.Errorf("it answers %v", err)
			}
			return nil
		})
	}
	startPlugin := func() *exec.Cmd {
		return m.Start([]string{"LOCKSTEP_ADDR=" + leaderFirst, "LOCKSTEP_CACERT=" + c.CAFile},
			"lockstep", "kubernetes", "--socket", socket, "--key", "alias/k8s", "--credentials", "credentials")
	}
	plugin := startPlugin()
	awaitStatus(codes.OK)
	running := startAPIServer(t, config)
	old, err := running.write()
	if err != nil || !bytes.HasPrefix(old, []byte("k8s:enc:kms:v2:lockstep:")) || bytes.Contains(old, []byte(secret)) {
		t.Fatalf("stored %q: %v", old, err)
	}

	t.Log("the leader is killed: the very next calls succeed")
	c.Kill(t, leader)
	check(t, startAPIServer(t, config).read(old, false))
	c.Restart(t, leader)

	t.Log("the plugin is killed, and comes back with the same key_id")
	check(t, plugin.Process.Kill())
	_ = plugin.Wait()
	plugin = startPlugin()
	awaitStatus(codes.OK)
	check(t, startAPIServer(t, config).read(old, false))

	t.Log("the credentials are replaced, and are unreadable meanwhile")
	m.Run("cp credentials previous; : > credentials")
	check(t, startAPIServer(t, config).health())
	m.Run("lockstep access-key create k8s -o json > credentials; lockstep access-key delete k8s $(jq -r .access_key.access_key_id previous) --wait all")
	check(t, startAPIServer(t, config).health())

	t.Log("the key is rotated under a running API server")
	m.Run("lockstep key rotate alias/k8s")
	m.Await("the old secret counts as stale", func() error { return errors.Join(running.health(), running.read(old, true)) })
	fresh, err := running.write()
	check(t, err)

	t.Log("the key is disabled, and enabled again")
	m.Run("lockstep key disable alias/k8s --wait all")
	awaitStatus(codes.FailedPrecondition)
	restarted := startAPIServer(t, config)
	if _, err := restarted.write(); err == nil || restarted.health() == nil || restarted.read(fresh, false) == nil {
		t.Error("an API server works without its key")
	}
	check(t, running.read(fresh, false)) // served from the API server's cache, as the documentation warns
	m.Run("lockstep key enable alias/k8s")
	m.Await("it recovers", restarted.health)
	check(t, errors.Join(restarted.read(old, true), restarted.read(fresh, false)))
	m.Await("every node answers with its trail", func() error {
		if trail := m.Run("lockstep audit search --event Decrypt --all -o json"); !strings.Contains(trail, "(Status)") || !strings.Contains(trail, "(Decrypt ") {
			return errors.New("the audit trail does not tell status calls from others")
		}
		return nil
	})

	t.Log("the cluster is sealed, and the plugin stopped")
	m.Run("lockstep operator seal --cluster")
	awaitStatus(codes.Unavailable)
	check(t, errors.Join(plugin.Process.Signal(syscall.SIGTERM), plugin.Wait()))
	if _, err := os.Stat(socket); err == nil {
		t.Error("the socket is left behind")
	}
}
