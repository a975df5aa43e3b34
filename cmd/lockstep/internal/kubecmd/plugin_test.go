package kubecmd

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	kmsv2 "k8s.io/kms/apis/v2"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/api/rest"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// rig is a plugin with two nodes. Writes go to the first node.
type rig struct {
	*plugin
	t       *testing.T
	ctx     context.Context
	root    servicetest.Credentials
	members []*servicetest.Node
	addrs   []string
	keyID   string
}

func newRig(t *testing.T) *rig {
	cluster := servicetest.New(t)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	t.Cleanup(cancel)
	r := &rig{t: t, ctx: ctx, root: cluster.Root}
	for range 2 {
		node, d := cluster.Node(servicetest.Options{}), door.New(door.Config{})
		router := d.Router()
		rest.New(rest.Config{Service: node.Service, Door: d}).Mount(router)
		server := httptest.NewServer(d.Handler(router))
		t.Cleanup(server.Close)
		r.members, r.addrs = append(r.members, node), append(r.addrs, server.URL)
	}
	r.keyID = r.members[0].CreateKey(r.root)
	r.do(kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/k8s", TargetKeyID: r.keyID})
	log := slog.New(slog.DiscardHandler)
	nodes, err := newCluster(func() (client.Config, error) {
		return client.Config{Addrs: r.addrs, AccessKeyID: r.root.AccessKeyID, SecretAccessKey: r.root.Secret, Timeout: time.Hour}, nil
	}, log)
	check(t, err)
	r.plugin = &plugin{key: "alias/k8s", nodes: nodes, log: log, addAdvice: func(err error) error { return err }}
	return r
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (r *rig) do(op *kms.Operation, request any) any {
	r.t.Helper()
	answer, err := r.members[0].Do(r.root, op, request)
	check(r.t, err)
	return answer
}

func (r *rig) status() string {
	r.t.Helper()
	s, err := r.Status(r.ctx, nil)
	check(r.t, err)
	return s.KeyId
}

// encrypt calls Encrypt, checks that the result decrypts, and returns its key_id.
func (r *rig) encrypt() string {
	r.t.Helper()
	e, err := r.Encrypt(r.ctx, &kmsv2.EncryptRequest{Plaintext: []byte("seed"), Uid: "not\na uid"})
	check(r.t, err)
	if d, err := r.Decrypt(r.ctx, &kmsv2.DecryptRequest{Ciphertext: e.Ciphertext, KeyId: e.KeyId}); err != nil || string(d.Plaintext) != "seed" {
		r.t.Fatal(d, err)
	}
	return e.KeyId
}

func (r *rig) fails(want codes.Code) {
	r.t.Helper()
	_, ofStatus := r.Status(r.ctx, nil)
	_, ofEncrypt := r.Encrypt(r.ctx, &kmsv2.EncryptRequest{Plaintext: []byte("seed")})
	if status.Code(ofStatus) != want || status.Code(ofEncrypt) != want {
		r.t.Errorf("want %v; Status: %v; Encrypt: %v", want, ofStatus, ofEncrypt)
	}
}

func TestLaggingNodeDoesNotTurnTheKeyIDBack(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	both, before := r.addrs, r.status()
	check(t, r.members[1].CatchUp(r.ctx))
	r.members[1].Lag(true)
	r.do(kms.OpRotateKeyOnDemand, &kms.KeyRequest{KeyID: r.keyID})
	r.addrs = both[:1]
	after := r.status()
	r.addrs = both[1:]
	r.fails(codes.Unavailable)
	r.addrs = []string{both[1], both[0]}
	if after == before || r.status() != after || r.encrypt() != after {
		t.Errorf("before %s, after %s, now %s", before, after, r.status())
	}
}

func TestOnlyStatusChangesTheKeyIDAndNeverRepeatsOne(t *testing.T) {
	r := newRig(t)
	r.addrs = r.addrs[:1]
	last, seen := r.encrypt(), map[string]bool{}
	move := func(to string) {
		r.do(kms.OpUpdateAlias, &kms.UpdateAliasRequest{AliasName: "alias/k8s", TargetKeyID: to})
	}
	for i, change := range []func(){
		func() { r.do(kms.OpRotateKeyOnDemand, &kms.KeyRequest{KeyID: r.keyID}) },
		func() { move(r.members[0].CreateKey(r.root)) },
		func() { move(r.keyID) },
	} {
		seen[last] = true
		change()
		if got := r.encrypt(); got != last {
			t.Errorf("change %d: Status said %s, and Encrypt %s", i, last, got)
		}
		if last = r.status(); seen[last] || r.encrypt() != last || r.status() != last {
			t.Errorf("change %d: %s is not new or does not stay", i, last)
		}
	}
}

func TestSilentNodesArePassedOver(t *testing.T) {
	r := newRig(t)
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	defer silent.Close()
	r.addrs = []string{"http://" + silent.Addr().String(), r.addrs[0]}
	r.encrypt()

	r.addrs = r.addrs[:1]
	ctx, cancel := context.WithTimeout(r.ctx, 50*time.Millisecond)
	defer cancel()
	if _, err := r.Status(ctx, nil); status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), r.addrs[0]) {
		t.Error(err)
	}
}

func TestProxyErrorPageIsPassedOver(t *testing.T) {
	r := newRig(t)
	proxy := httptest.NewServer(http.NotFoundHandler())
	defer proxy.Close()
	r.addrs = []string{proxy.URL, r.addrs[0]}
	r.encrypt()
	r.root.Secret = "replaced"
	r.fails(codes.Unauthenticated)
}

func TestFailuresAreErrors(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.members[0].SetFaults(servicetest.Faults{Lease: func() error { return kms.Errorf(kms.CodeNoLease, "Cut off.") }})
	r.encrypt()
	r.addrs = r.addrs[:1]
	r.fails(codes.Unavailable)
	var asked atomic.Int32
	r.members[0].SetFaults(servicetest.Faults{Lease: func() error {
		if asked.Add(1) <= 3 { // more than one round
			return kms.Errorf(kms.CodeNoLease, "Cut off.")
		}
		return nil
	}})
	r.status()
	if _, err := r.Encrypt(r.ctx, &kmsv2.EncryptRequest{Plaintext: make([]byte, 1000)}); status.Code(err) != codes.InvalidArgument {
		t.Errorf("too long a plaintext: %v", err)
	}
	r.do(kms.OpPutKeyPolicy, &kms.PutKeyPolicyRequest{KeyID: r.keyID, Policy: `{"Version": "2012-10-17", "Statement": [
		{"Effect": "Allow", "Principal": "*", "Action": "kms:*", "Resource": "*"}, {"Effect": "Deny", "Principal": "*", "Action": "kms:Decrypt", "Resource": "*"}]}`})
	r.fails(codes.PermissionDenied)
	r.do(kms.OpDisableKey, &kms.KeyRequest{KeyID: r.keyID})
	r.fails(codes.FailedPrecondition)
}

// TestDecryptsOnlyItsOwn checks that the plugin decrypts only its own ciphertexts. The first row spells out the format
// that etcd has stored, and must always pass.
func TestDecryptsOnlyItsOwn(t *testing.T) {
	r := newRig(t)
	ours := map[string]string{"lockstep:purpose": "kubernetes"}
	for _, tt := range []struct {
		context map[string]string
		keyID   string
		want    codes.Code
	}{
		{ours, "ARN#material", codes.OK},
		{nil, "ARN#material", codes.InvalidArgument},
		{ours, "1", codes.InvalidArgument},
		{ours, r.members[0].CreateKey(r.root) + "#material", codes.InvalidArgument},
	} {
		e := r.do(kms.OpEncrypt, &kms.EncryptRequest{KeyID: r.keyID, Plaintext: []byte("seed"), EncryptionContext: tt.context}).(*kms.EncryptAnswer)
		_, err := r.Decrypt(r.ctx, &kmsv2.DecryptRequest{Ciphertext: e.CiphertextBlob, KeyId: strings.Replace(tt.keyID, "ARN", e.KeyID, 1)})
		if status.Code(err) != tt.want {
			t.Errorf("%v: %v", tt, err)
		}
	}
}

func TestSocket(t *testing.T) {
	dir := t.TempDir()
	socket, file := filepath.Join(dir, "run", "s"), filepath.Join(dir, "file")
	check(t, os.WriteFile(file, nil, 0o600))
	first, err := listen("unix://" + socket)
	check(t, err)
	if info, err := os.Stat(socket); err != nil || info.Mode().Perm() != 0o600 {
		t.Error(info, err)
	}
	for path, want := range map[string]string{socket: "another process", file: "not a socket", "@" + dir: "abstract", file + strings.Repeat("x", 108): "bytes"} {
		if _, err := listen(path); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", path, err)
		}
	}
	first.(*net.UnixListener).SetUnlinkOnClose(false) // as if killed
	first.Close()
	second, err := listen(socket)
	check(t, err)
	second.Close()
}
