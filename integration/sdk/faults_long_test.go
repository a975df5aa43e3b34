//go:build long && unix

package sdk

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/wait"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server"
	"github.com/lockstep-kms/lockstep/server/config"
)

func (c *cluster) drivers(env []string) map[string]*driver {
	drivers := map[string]*driver{}
	for _, language := range languages {
		drivers[language] = startDriver(c.t, language, env...)
	}
	return drivers
}

func (c *cluster) newestVersion(secret string) int {
	s, err := c.Client().GetSecret(c.t.Context(), &kms.GetSecretRequest{Name: secret})
	check(c.t, err)
	return s.Version.Version
}

// No call fails and no write is applied twice, while each node in turn is killed, sealed and frozen.
func TestClientsWithFaultsAtEachNode(t *testing.T) {
	t.Parallel()
	c := startCluster(t, testcluster.Options{Processes: true})

	const perSecret = 100 // A secret's versions are limited.
	secret := func(language string, write int64) string { return fmt.Sprint("kv/", language, write/perSecret) }
	var stop atomic.Bool
	var running sync.WaitGroup
	defer running.Wait()
	defer stop.Store(true)
	writes := map[string]*atomic.Int64{}
	for language, d := range c.drivers(c.env()) {
		done := new(atomic.Int64)
		writes[language] = done
		running.Go(func() {
			for pace := time.NewTicker(20 * time.Millisecond); !stop.Load(); <-pace.C {
				for _, r := range d.callAll(encrypt(), encrypt(), putSecret(secret(language, done.Load()))) {
					if r.Code != "" {
						t.Errorf("%s: %s", language, r.Message)
						return
					}
				}
				done.Add(1)
			}
		})
	}
	progress := func(when string) {
		for language, done := range writes {
			enough := done.Load() + 5
			wait.For(t, 30*time.Second, language+" "+when, func() error {
				if done.Load() < enough {
					return errors.New("too few calls have ended")
				}
				return nil
			})
		}
	}

	progress("at first")
	for _, n := range c.Nodes {
		n.Kill()
		progress("without " + n.Name)
		n.Start()
		c.Unseal()
	}
	for _, n := range c.Nodes {
		_, err := n.Client().Seal(t.Context(), &kms.SealRequest{})
		check(t, err)
		progress("with a sealed " + n.Name)
		c.Unseal()
	}
	for _, n := range c.Nodes {
		check(t, syscall.Kill(n.PID(), syscall.SIGSTOP))
		progress("with a frozen " + n.Name)
		check(t, syscall.Kill(n.PID(), syscall.SIGCONT))
		n.WaitServing()
	}
	progress("at last")

	stop.Store(true)
	running.Wait()
	for language, done := range writes {
		versions := 0
		for write := int64(0); write < done.Load(); write += perSecret {
			versions += c.newestVersion(secret(language, write))
		}
		if int64(versions) != done.Load() {
			t.Errorf("%s: %d writes made %d versions", language, done.Load(), versions)
		}
	}
}

// A frozen node costs one timeout, not one per call.
func TestClientsWithAFrozenNode(t *testing.T) {
	t.Parallel()
	c := startCluster(t, testcluster.Options{Processes: true})
	frozen := c.Followers()[0]
	drivers := c.drivers(append(c.env(), "LOCKSTEP_ADDR="+frozen.APIAddr+","+c.Leader().APIAddr))
	for _, d := range drivers {
		d.want("", encrypt())
	}

	check(t, syscall.Kill(frozen.PID(), syscall.SIGSTOP))
	defer func() { check(t, syscall.Kill(frozen.PID(), syscall.SIGCONT)) }()
	for language, d := range drivers {
		began := time.Now()
		for range 30 {
			d.want("", encrypt())
		}
		if took := time.Since(began); took > 8*time.Second {
			t.Errorf("%s: 30 calls took %v, want about one timeout", language, took)
		}
	}
}

func TestClientsWithABusyNode(t *testing.T) {
	t.Parallel()
	c := startCluster(t, testcluster.Options{Config: func(i int, cfg *config.Node) {
		if i == 0 {
			cfg.Limits.MaxConcurrent = 1
		}
	}})
	_, err := c.Client().PutSecret(t.Context(),
		&kms.PutSecretRequest{Name: "kv/large", Value: []byte(`{"a":"` + strings.Repeat("a", 400<<10) + `"}`)})
	check(t, err)

	// A caller that does not read its responses keeps the only slot.
	conn, err := tls.Dial("tcp", strings.TrimPrefix(c.Nodes[0].APIAddr, "https://"), c.ClientTLS())
	check(t, err)
	defer conn.Close()
	q, err := http.NewRequest(http.MethodGet, c.Nodes[0].APIAddr+"/v1/secrets/kv%2Flarge/value", nil)
	check(t, err)
	q.SetBasicAuth(c.AccessKeyID, c.SecretAccessKey)
	for range 100 {
		check(t, q.Write(conn))
	}
	isBusy := func() error {
		_, err := c.Nodes[0].Client().DescribeKey(t.Context(), &kms.DescribeKeyRequest{KeyID: "alias/app"})
		if err == nil || kms.AsError(err).Reason != kms.ReasonBusy {
			return fmt.Errorf("got %v, want node_busy", err)
		}
		return nil
	}
	wait.For(t, 10*time.Second, "a busy node", isBusy)

	for language, d := range c.drivers(c.env()) {
		d.want("", encrypt(), putSecret("kv/"+language))
	}
	check(t, isBusy())
}

// loseResponses returns the address of a proxy that passes requests to the first node, but no response to a write.
func (c *cluster) loseResponses(afterWrite func()) string {
	n := c.Nodes[0]
	target, err := url.Parse(n.APIAddr)
	check(c.t, err)
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.Transport = &http.Transport{TLSClientConfig: c.ClientTLS()}
	proxy.ModifyResponse = func(r *http.Response) error {
		if r.Request.Header.Get("Idempotency-Key") != "" {
			r.Body.Close()
			afterWrite()
			panic(http.ErrAbortHandler)
		}
		return nil
	}

	pair, err := tls.LoadX509KeyPair(filepath.Join(n.Dir, "node.pem"), filepath.Join(n.Dir, "node-key.pem"))
	check(c.t, err)
	front := httptest.NewUnstartedServer(proxy)
	front.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
	front.StartTLS()
	c.t.Cleanup(front.Close)
	return front.URL
}

func (c *cluster) revokeSessions() error {
	_, err := c.Client().RevokeSessions(c.t.Context(), &kms.RevokeSessionsRequest{Name: "pod"}, client.WaitAll(0))
	return err
}

func TestClientsWithALostResponse(t *testing.T) {
	t.Parallel()
	c := startCluster(t, testcluster.Options{})
	var lost atomic.Int32
	env := c.env(c.loseResponses(func() { lost.Add(1) }))

	for language, d := range c.drivers(env) {
		d.want("", to("PutSecret", "kv/"+language, map[string]any{"value": []byte("{}"), "cas": 0}))
		if got := c.newestVersion("kv/" + language); got != 1 {
			t.Errorf("%s: one write made %d versions", language, got)
		}
	}

	for language, d := range c.drivers(env) {
		_, err := c.Client().CreateUser(t.Context(), &kms.CreateUserRequest{Name: language})
		check(t, err)
		var key kms.AccessKeyAnswer
		check(t, json.Unmarshal(d.want("", to("CreateAccessKey", language, nil)).Response, &key))

		user := c.NewClient(key.AccessKey.AccessKeyID, string(key.SecretAccessKey), c.Nodes[0])
		_, err = user.GetCallerIdentity(t.Context())
		check(t, err)
		keys, err := c.Client().ListAccessKeys(t.Context(), &kms.IdentityRequest{Name: language})
		check(t, err)
		if len(keys.AccessKeys) != 1 {
			t.Errorf("%s: one call made %d access keys", language, len(keys.AccessKeys))
		}
	}
	if got := lost.Load(); got != 6 {
		t.Errorf("%d responses were lost, want 6", got)
	}

	revoking := c.loseResponses(func() {
		if err := c.revokeSessions(); err != nil {
			t.Error(err)
		}
	})
	for language, d := range c.drivers(c.env(revoking)) {
		d.want(kms.CodeOutcomeUnknown, putSecret("kv/"+language))
		if got := c.newestVersion("kv/" + language); got != 2 {
			t.Errorf("%s: two writes made %d versions", language, got)
		}
	}
}

// laterClock is a node's clock that a test can put forward.
type laterClock struct {
	began time.Time
	ahead atomic.Int64
}

func (c *laterClock) Wall() time.Time     { return time.Now().Add(time.Duration(c.ahead.Load())) }
func (c *laterClock) Boot() time.Duration { return time.Since(c.began) }

func TestClientsWithEndedSessions(t *testing.T) {
	t.Parallel()
	clock := &laterClock{began: time.Now()}
	c := startCluster(t, testcluster.Options{Hooks: func(_ int, h *server.TestHooks) { h.Clock = clock }})
	drivers := c.drivers(c.env())
	allWant := func(code kms.Code) {
		t.Helper()
		for language, d := range drivers {
			d.want(code, append(slices.Repeat([]order{encrypt()}, 10), putSecret("kv/"+language))...)
		}
	}
	allWant("")

	check(t, c.revokeSessions())
	allWant("")

	// The role no longer trusts the first token, so a login has to read the file again.
	_, err := c.Client().UpdateAssumeRolePolicy(t.Context(),
		&kms.UpdateAssumeRolePolicyRequest{Name: "pod", PolicyDocument: c.trust("b")})
	check(t, err)
	check(t, c.revokeSessions())
	allWant(kms.CodeAccessDenied)
	c.writeToken("b")
	allWant("")

	// Both the session and the token expire.
	clock.ahead.Store(int64(2 * time.Hour))
	allWant(kms.CodeInvalidIdentityToken)
	c.issuer.SetNow(clock.Wall)
	c.writeToken("b")
	allWant("")
}

func TestClientsWithAWrongCA(t *testing.T) {
	t.Parallel()
	c := startCluster(t, testcluster.Options{})
	other := testcluster.Start(t, testcluster.Options{Nodes: 1, TLS: true, Stopped: true})

	for _, file := range []string{other.CACert(), ""} {
		env := append(c.env(), "LOCKSTEP_CACERT="+file, "LOCKSTEP_ACCESS_KEY_ID="+c.AccessKeyID,
			"LOCKSTEP_SECRET_ACCESS_KEY="+c.SecretAccessKey, "NODE_TLS_REJECT_UNAUTHORIZED=0", "NODE_NO_WARNINGS=1")
		for language, d := range c.drivers(env) {
			want := kms.CodeUnavailable
			if language == "go" {
				want = kms.CodeInternal // as for any failure without a response
			}
			if r := d.want(want, putSecret("kv/a")); !strings.Contains(r.Message, "certificate") {
				t.Errorf("%s: the error does not name the certificate: %s", language, r.Message)
			}
		}
	}
}
