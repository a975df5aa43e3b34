//go:build long && linux

package integration

import (
	"context"
	"fmt"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/need"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal/provider"
	"github.com/lockstep-kms/lockstep/server/backup/store/s3test"
	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// TestOutsideFails takes away what all three nodes share, first while they run and then as they start. It backs the
// table "When an outside service is down" in docs/operations/troubleshooting.md.
func TestOutsideFails(t *testing.T) {
	t.Parallel()
	const remote = "backups, unseal, logins, key store"
	for _, tc := range []struct {
		name  string
		setUp func(*outside) (set func(condition))
		stops string
	}{
		{"services", (*outside).services, remote + ", sink"},
		{"DNS", (*outside).dns, remote + ", sink"},
		{"HTTP proxy", (*outside).httpProxy, remote},
		{"share", (*outside).share, "backups, unseal, sink"},
		{"standard output", (*outside).stdout, "sink"},
		{"required collector", (*outside).collector, "requests"},
		{"required standard output", (*outside).stdout, "requests"},
		{"required copy", (*outside).auditCopy, "requests"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			var both sync.WaitGroup // The clusters mostly wait for retries, so two share one slot of -parallel.
			for _, fault := range []condition{isRefused, isHung} {
				both.Go(func() {
					t.Run(string(fault), func(t *testing.T) {
						o := &outside{t: t, fault: fault, stops: strings.Split(tc.stops, ", ")}
						o.play(tc.setUp(o))
					})
				})
			}
			both.Wait()
		})
	}
}

// outside is a cluster and the things that it uses.
type outside struct {
	t     *testing.T
	fault condition
	stops []string

	// The set-up fills these in.
	env      []string
	launcher string // a shell command that runs "$@"
	sink     string // NODE stands for the node's name
	settings []func(*config.Node)
	issuer   *oidctest.Issuer
	front    *frontDoor // of the services
	caFile   string

	keepsAddresses bool // A running node uses the previous answer while a lookup hangs.

	c                      *testcluster.Cluster
	key, externalKey, role string
}

func (o *outside) affects(what string) bool { return slices.Contains(o.stops, what) }

// useServices gives the nodes a bucket, a KMS, an issuer and a key store, and a resolver in their own mount namespace.
func (o *outside) useServices() (resolver *valve) {
	resolver, conf := startResolver(o.t)
	unshare := need.Program(o.t, "unshare")
	if err := exec.Command(unshare, "-m", "true").Run(); err != nil {
		need.Missing(o.t, "a mount namespace needs root: %v", err)
	}
	o.launcher = fmt.Sprintf(`exec %s -m sh -c 'mount --bind "$0" /etc/resolv.conf && exec "$@"' '%s' "$@"`,
		unshare, conf)

	o.issuer = oidctest.New(o.t)
	addr, caFile := startServices(o.t, o.issuer)
	o.front, o.caFile = newFrontDoor(o.t, addr), caFile
	o.env = []string{"GODEBUG=netdns=go", "HTTPS_PROXY=", "https_proxy=", "NO_PROXY=", "no_proxy=",
		"AWS_ACCESS_KEY_ID=" + s3test.AccessKeyID, "AWS_SECRET_ACCESS_KEY=secret", "AWS_CA_BUNDLE=" + caFile,
		"AWS_ENDPOINT_URL_S3=" + o.url("bucket"), "AWS_ENDPOINT_URL_KMS=" + o.url("kms")}
	o.settings = append(o.settings, func(c *config.Node) {
		c.Backup.Schedule, c.Backup.To, c.AutoUnseal = time.Minute, "s3://"+s3test.Bucket, "aws-kms:k"
		c.IssuerHosts, c.KeyStoreHosts, c.KeyStoreCAFile = []string{"issuer.test"}, []string{"hsm.test"}, caFile
	})
	return resolver
}

func (o *outside) url(service string) string { return "https://" + o.front.named(service+".test") }

func (o *outside) services() func(condition) {
	o.useServices()
	collector := o.collector()
	return func(to condition) { o.front.set(to); collector(to) }
}

func (o *outside) dns() func(condition) {
	resolver, collector := o.useServices(), newFrontDoor(o.t, "")
	o.sink = "syslog+tcp://" + collector.named("logs.test")
	o.keepsAddresses = o.fault == isHung
	return func(to condition) {
		resolver.set(to)
		if to != isUp { // Open connections need no DNS.
			o.front.hangUp()
			collector.hangUp()
		}
	}
}

func (o *outside) httpProxy() func(condition) {
	o.useServices()
	proxy := newFrontDoor(o.t, startHTTPProxy(o.t, o.front.addr))
	o.env = append(o.env, "HTTPS_PROXY=http://"+proxy.addr)
	o.settings = append(o.settings, func(c *config.Node) { c.ProxyFromEnvironment = true })
	return proxy.set
}

func (o *outside) collector() func(condition) {
	collector := newFrontDoor(o.t, "")
	o.sink = "syslog+tcp://" + collector.addr
	return collector.set
}

func (o *outside) stdout() func(condition) {
	pipe, set := newLogPipe(o.t)
	// Opening a pipe for writing waits for a reader, so the shell is one for a moment.
	o.sink, o.launcher = "stdout:", fmt.Sprintf(`exec "$@" 3<>'%[1]s' >'%[1]s' 3<&-`, pipe)
	return set
}

func (o *outside) auditCopy() func(condition) {
	dir, set := newShare(o.t)
	o.sink = "file:" + filepath.Join(dir, "NODE", "audit.jsonl")
	return set
}

// share holds the backups, the key file for auto-unseal and a copy of the audit log.
func (o *outside) share() func(condition) {
	dir, set := newShare(o.t)
	keyFile := filepath.Join(dir, "unseal.key")
	check(o.t, provider.WriteFile(keyFile))

	o.sink = "file:" + filepath.Join(dir, "NODE", "audit.jsonl")
	o.settings = append(o.settings, func(c *config.Node) {
		c.Backup.Schedule, c.Backup.To, c.AutoUnseal = time.Minute, dir, provider.SchemeFile+keyFile
	})
	return set
}

func (o *outside) play(set func(condition)) {
	o.start()
	defer set(isUp) // Nothing may keep the nodes from stopping after a failure.
	o.checkWorks(time.Time{})

	o.t.Log("while the nodes run")
	set(o.fault)
	if o.keepsAddresses {
		o.issuer.Rotate()
		o.onEach("logs in", o.c.Nodes, o.logsIn)
		o.checkServes(o.c.Nodes)
	} else {
		o.checkFails(o.c.Nodes)
	}
	set(isUp)
	o.checkWorks(time.Now())

	o.t.Log("as the nodes start")
	set(o.fault)
	o.restart()
	serving := o.c.Nodes
	if o.affects("unseal") {
		o.doctorSays(`NODE cannot unseal automatically: its provider is failing`, o.c.Nodes)
		o.restart() // A call to the provider may be in progress.

		serving = serving[:2] // The third is left to unseal itself later.
		for _, n := range serving {
			n.Unseal()
		}
	}
	o.checkFails(serving)
	set(isUp)
	o.checkWorks(time.Now())
}

func (o *outside) start() {
	t, dir := o.t, o.t.TempDir()
	script, keyFile, binary := filepath.Join(dir, "node"), filepath.Join(dir, "unseal.key"), testcluster.Binary(t)
	check(t, provider.WriteFile(keyFile))
	if o.launcher != "" {
		text := fmt.Appendf(nil, "#!/bin/sh\nset -- '%s' \"$@\"\n%s\n", binary, o.launcher)
		check(t, os.WriteFile(script, text, 0o700))
		binary = script
	}

	o.c = testcluster.Start(t, testcluster.Options{Processes: true, Binary: binary, Env: o.env,
		Config: func(_ int, c *config.Node) {
			c.AutoUnseal = provider.SchemeFile + keyFile
			if o.sink != "" {
				c.Audit.Sinks = []string{strings.ReplaceAll(o.sink, "NODE", c.Name)}
			}
			if o.affects("requests") {
				c.Audit.Require = 2
			}
			for _, change := range o.settings {
				change(c)
			}
		}})
	waitForVoters(t, o.c, o.c.Nodes...)
	o.key = createKey(t, o.c.Client(), "needs nothing outside")
	(&rekeying{t: t, c: o.c}).mustRun("lockstep operator auto-unseal add", o.c.Shares)
	if o.issuer != nil {
		o.addRoleAndExternalKey()
	}
}

func (o *outside) addRoleAndExternalKey() {
	t, ctx, root := o.t, background(o.t), o.c.Client()
	ca, err := os.ReadFile(o.caFile)
	check(t, err)
	_, err = root.CreateOpenIDConnectProvider(ctx, &kms.CreateOIDCProviderRequest{URL: o.url("issuer"),
		ClientIDList: []string{"lockstep"}, CACertificate: string(ca)})
	check(t, err)

	role, err := root.CreateRole(ctx, &kms.CreateRoleRequest{Name: "app", AssumeRolePolicyDocument: kms.PolicyDocument(
		fmt.Sprintf(`{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"sts:AssumeRoleWithWebIdentity",
			"Principal":{"Federated":"arn:aws:iam::000000000000:oidc-provider/%[1]s"},
			"Condition":{"StringEquals":{"%[1]s:sub":"app"}}}}`, o.front.named("issuer.test")))})
	check(t, err)
	o.role = role.Role.ARN

	(keyStoreProxy{Server: &httptest.Server{URL: o.url("hsm")}}).connect(t, o.c)
	o.await("a key in the key store", func(ctx context.Context) error {
		stores, err := root.DescribeCustomKeyStores(ctx, &kms.DescribeCustomKeyStoresRequest{})
		if err != nil {
			return err
		}
		store := &kms.CustomKeyStoreRequest{CustomKeyStoreID: stores.CustomKeyStores[0].CustomKeyStoreID}
		key, err := root.CreateKey(ctx, servicetest.KeyIn(store, "external"))
		if err == nil {
			o.externalKey = key.Key.KeyID
		}
		return err
	})
}

// restart wants each node to stop cleanly, and to respond after its start.
func (o *outside) restart() {
	for _, n := range o.c.Nodes {
		go n.Stop()
	}
	for _, n := range o.c.Nodes {
		select {
		case <-n.Done():
			if err := n.Err(); err != nil && !o.affects("requests") { // A required sink misses the record of the stop.
				o.t.Errorf("%s stopped with %v, want status 0", n.Name, err)
			}
		case <-time.After(30 * time.Second):
			o.t.Fatalf("%s has not stopped within 30 s", n.Name)
		}
	}

	for _, n := range o.c.Nodes {
		n.Start()
	}
	o.onEach("responds after its start", o.c.Nodes, func(ctx context.Context, n *testcluster.Node) error {
		_, err := n.Client().Health(ctx)
		return err
	})
}

// checkFails wants what needs the outside to fail and to name the cause, and everything else to work.
func (o *outside) checkFails(nodes []*testcluster.Node) {
	if o.affects("requests") {
		o.failsWith("encrypts", nodes, o.fillsBuffers, `cannot write its audit records`)
		o.failsWith("writes", nodes, o.writes, `cannot write its audit records`)
		o.doctorSays(`NODE[^:!]*: the audit log cannot be written`, nodes)
		return
	}

	o.checkServes(nodes)
	if o.affects("logins") {
		o.issuer.Rotate() // Keys that a node has cached stay valid.
		o.failsWith("logs in", nodes, o.logsIn, `The issuer of the token cannot be reached`)
	}
	if o.affects("key store") {
		o.failsWith("uses the key store", nodes, o.encrypts(o.externalKey), `The external key store proxy`)
	}
	if o.affects("sink") {
		o.onEach("keeps serving", nodes, o.fillsBuffers)
		o.doctorSays(`NODE[^:!]*: the audit sink \S+ is not accepting records`, nodes)
	}
	if o.affects("backups") && o.fault == isRefused { // A hung bucket is reported only after five minutes.
		o.doctorSays(`the last backup failed|backups cannot be checked`, nodes)
	}
	o.checkServes(nodes)
}

func (o *outside) checkServes(nodes []*testcluster.Node) {
	o.onEach("encrypts and decrypts", nodes, o.encrypts(o.key))
	o.onEach("writes", nodes, o.writes)
	o.onEach("is healthy", nodes, func(ctx context.Context, n *testcluster.Node) error {
		if h, err := n.Client().Health(ctx); err != nil || h.Reason != "" {
			return notYet("%+v, %v", h, err)
		}
		return nil
	})
}

// checkWorks waits until everything works on all nodes, with no help from an operator.
func (o *outside) checkWorks(since time.Time) {
	since = since.Truncate(time.Minute) // One backup is made in each period.
	o.onEach("has recovered without requests", o.c.Nodes, func(ctx context.Context, n *testcluster.Node) error {
		h, err := n.Client().Health(ctx)
		if err != nil || !h.CanServeCrypto || h.AutoUnseal != ceremony.AutoUnsealReady {
			return notYet("%+v, %v", h, err)
		}
		if b := h.Backup; b != nil && (b.Failure+b.Trouble != "" || b.Made == nil || b.Made.Before(since)) {
			return notYet("no backup since %s: %+v", since, b)
		}
		return nil
	})

	o.checkServes(o.c.Nodes)
	if o.issuer != nil {
		o.onEach("logs in", o.c.Nodes, o.logsIn)
		o.onEach("uses the key store", o.c.Nodes, o.encrypts(o.externalKey))
	}
	o.await("doctor reports no failure", func(ctx context.Context) error {
		said, _ := command(ctx, o.t, o.c, "doctor")
		if regexp.MustCompile(`not\s+accepting|is\s+failing|backup\s+failed|fails\s+its`).MatchString(said) {
			return notYet("%s", said)
		}
		return nil
	})
}

type nodeUse func(context.Context, *testcluster.Node) error

func (o *outside) encrypts(key string) nodeUse {
	return func(ctx context.Context, n *testcluster.Node) error {
		return roundTrip(ctx, key, n.Client(), n.Client())
	}
}

// fillsBuffers makes many audit records, because a sink cannot notice a hung reader while the kernel accepts them.
func (o *outside) fillsBuffers(ctx context.Context, n *testcluster.Node) (err error) {
	cl := n.Client()
	for i := 0; i < 15 && err == nil; i++ {
		err = roundTrip(ctx, o.key, cl, cl)
	}
	return err
}

func (o *outside) writes(ctx context.Context, n *testcluster.Node) error {
	_, err := n.Client().CreateKey(ctx, &kms.CreateKeyRequest{})
	return err
}

func (o *outside) logsIn(ctx context.Context, n *testcluster.Node) error {
	token := o.issuer.Token(map[string]any{"iss": o.url("issuer"), "sub": "app", "aud": "lockstep"})
	_, err := n.ClientWith(client.Config{}).AssumeRoleWithWebIdentity(ctx, &kms.AssumeRoleWithWebIdentityRequest{
		RoleARN: o.role, RoleSessionName: "app", WebIdentityToken: kms.SensitiveString(token)})
	return err
}

func (o *outside) failsWith(what string, nodes []*testcluster.Node, use nodeUse, pattern string) {
	o.t.Helper()
	o.onEach("no longer "+what, nodes, func(ctx context.Context, n *testcluster.Node) error {
		err := use(ctx, n)
		if err == nil || !regexp.MustCompile(pattern).MatchString(err.Error()) {
			return notYet("the error is %v, want %q", err, pattern)
		}
		return nil
	})
}

// doctorSays waits until doctor's output matches the pattern for each of the nodes.
func (o *outside) doctorSays(pattern string, nodes []*testcluster.Node) {
	o.t.Helper()
	o.await("doctor says "+pattern, func(ctx context.Context) error {
		said, _ := command(ctx, o.t, o.c, "doctor")
		line := strings.Join(strings.Fields(said), " ")
		for _, n := range nodes {
			if !regexp.MustCompile(strings.ReplaceAll(pattern, "NODE", n.Name)).MatchString(line) {
				return notYet("%s", said)
			}
		}
		return nil
	})
}

func (o *outside) onEach(what string, nodes []*testcluster.Node, use nodeUse) {
	o.t.Helper()
	for _, n := range nodes {
		o.await(n.Name+" "+what, func(ctx context.Context) error { return use(ctx, n) })
	}
}

// await polls slowly, because many clusters run at once. Its limit covers the backoff of failed backups.
func (o *outside) await(what string, f func(context.Context) error) {
	o.t.Helper()
	pace := time.NewTicker(2 * time.Second)
	defer pace.Stop()

	o.c.Eventually(3*time.Minute, what, func(context.Context) error {
		ctx, cancel := context.WithTimeout(o.t.Context(), 30*time.Second)
		defer cancel()
		err := f(ctx)
		if err != nil {
			<-pace.C
		}
		return err
	})
}
