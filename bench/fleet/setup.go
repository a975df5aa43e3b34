package main

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/bench/lab"
	"github.com/lockstep-kms/lockstep/kms"
)

const (
	workers     = 64 // of the setup
	iam         = "arn:aws:iam::000000000000:"
	secretValue = `{"password":"0123456789abcdefg"}` // 32 bytes
	secretBody  = `{"data":` + secretValue + `}`
)

// statements has one statement for each inline policy of a role, whose name is the argument.
var statements = []string{
	`"Effect":"Allow","Action":["kms:Encrypt","kms:Decrypt","kms:GenerateDataKey"],"Resource":"*",
		"Condition":{"StringEquals":{"aws:ResourceTag/app":"%s"}}`,
	`"Effect":"Allow","Action":"kv:GetSecret","Resource":"arn:aws:kv:*:*:secret/kv/%s-*"`,
	`"Effect":"Allow","Action":["kv:DescribeSecret","kv:ListSecrets"],"Resource":"arn:aws:kv:*:*:secret/kv/%s-*"`,
	`"Effect":"Deny","Action":"kv:*","Resource":"arn:aws:kv:*:*:secret/kv/%s-admin"`,
}

// baoPolicy has the same rules. They are in one policy, so that OpenBao has fewer to load and merge for a request.
const baoPolicy = `
path "transit/encrypt/%[1]s-*" { capabilities = ["update"] }
path "transit/decrypt/%[1]s-*" { capabilities = ["update"] }
path "transit/datakey/plaintext/%[1]s-*" { capabilities = ["update"] }
path "kv/data/%[1]s-*" { capabilities = ["read"] }
path "kv/metadata/%[1]s-*" { capabilities = ["read", "list"] }
path "kv/data/%[1]s-admin" { capabilities = ["deny"] }`

func policy(statement, name string) kms.PolicyDocument {
	return kms.PolicyDocument(`{"Version":"2012-10-17","Statement":[{` + fmt.Sprintf(statement, name) + `}]}`)
}

// fleet is the callers of one cluster.
type fleet struct {
	roles        int
	keys, tokens []string         // key IDs and session tokens
	accessKeys   []lab.Credential // of the sessions, for the AWS API
	conns        []*lab.Conn      // one for each session, or nil if they share connections
	admin        lab.API          // the Vault API of the measured node

	restURL, vaultURL, metricsURL string // of the measured node
	collections, allocated        string // names of the metrics for garbage collections and allocated bytes
	pid                           int
}

func (b *bench) newFleet(scale int) *fleet {
	return &fleet{roles: b.roles, keys: make([]string, scale*b.roles), tokens: make([]string, scale*b.sessions),
		accessKeys: make([]lab.Credential, scale*b.sessions)}
}

// metric reads one value from the metrics at a URL.
func (f *fleet) metric(ctx context.Context, url, name string) (float64, error) {
	var text []byte
	api := f.admin
	api.URL = url
	if err := api.Call(ctx, "", "", &text); err != nil {
		return 0, err
	}
	return valueOf(text, name)
}

func valueOf(metrics []byte, name string) (value float64, err error) {
	_, rest, _ := strings.Cut(string(metrics), "\n"+name+" ")
	if _, err := fmt.Sscan(rest, &value); err != nil {
		return 0, fmt.Errorf("reading the metric %s: %w", name, err)
	}
	return value, nil
}

// role returns the role of session i, which also owns key i.
func (f *fleet) role(i int) string { return fmt.Sprintf("app%03d", i%f.roles) }

// name returns the name of both the key and the secret that session i uses.
func (f *fleet) name(i int) string { return fmt.Sprint(f.role(i), "-", i%len(f.keys)/f.roles) }

func (f *fleet) keyID(i int) string { return f.keys[i%len(f.keys)] }

const unrelatedSecrets = 20

// unrelated returns the name of a secret that no session reads.
func unrelated(n int) string { return fmt.Sprint("unrelated-", n%unrelatedSecrets) }

// step is a part of the setup that is done count times.
type step struct {
	count int
	do    func(i int) error
}

// populate runs the steps, and then writes the secrets.
func (f *fleet) populate(ctx context.Context, steps ...step) error {
	steps = append(steps, step{unrelatedSecrets, func(i int) error {
		return f.admin.Call(ctx, "/v1/kv/metadata/"+unrelated(i), `{"max_versions":3}`, nil)
	}}, step{len(f.keys), func(i int) error {
		return f.admin.Call(ctx, "/v1/kv/data/"+f.name(i), secretBody, nil)
	}})
	return runSteps(ctx, steps...)
}

// runSteps runs the steps in order, each in parallel.
func runSteps(ctx context.Context, steps ...step) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	for _, s := range steps {
		var wg sync.WaitGroup
		for first := range workers {
			wg.Go(func() {
				for i := first; i < s.count && ctx.Err() == nil; i += workers {
					if err := s.do(i); err != nil {
						fail(err)
					}
				}
			})
		}
		wg.Wait()
	}
	return context.Cause(ctx)
}

// lockstep is a cluster of three nodes with its fleet.
type lockstep struct {
	*fleet
	*lab.Cluster
	urls         []string
	http         *http.Client
	root, broker *client.Client // The broker is the user who assumes the roles.
}

func (b *bench) startLockstep(ctx context.Context, scale int) (*lockstep, error) {
	port := b.basePort + 20 + 10*b.clusters // OpenBao has the first 20.
	b.clusters++
	l := &lockstep{fleet: b.newFleet(scale), http: b.cert.HTTPClient(workers)}
	dir, err := os.MkdirTemp(b.dir, "cluster-")
	if err != nil {
		return nil, err
	}
	if err := os.Symlink(b.program, filepath.Join(dir, "lockstep")); err != nil {
		return nil, err
	}
	if l.Cluster, err = lab.StartDev(ctx, lab.DevOptions{Dir: dir, BasePort: port, Vault: true}); err != nil {
		return nil, err
	}
	b.stops = append(b.stops, l.http.CloseIdleConnections, l.Close)
	if err := l.RestartWithTLS(ctx, b.cert); err != nil {
		return nil, err
	}
	leader, err := l.Leader(ctx)
	if err != nil {
		return nil, err
	}
	for _, n := range l.Nodes {
		l.urls = append(l.urls, n.URL)
	}
	follower, root := l.Others(leader)[0], l.Root()
	l.restURL, l.vaultURL, l.pid = follower.URL, l.VaultURL(follower), follower.PID
	l.metricsURL = follower.URL + "/metrics"
	l.collections, l.allocated = "go_gc_duration_seconds_count", "go_memstats_alloc_bytes_total"
	l.admin = lab.API{URL: l.vaultURL, Token: root.ID + "." + root.Secret, Client: l.http}
	if l.root, err = l.connect(leader, client.Config{AccessKeyID: root.ID, SecretAccessKey: root.Secret}); err != nil {
		return nil, err
	}
	if err := l.createBroker(ctx, leader); err != nil {
		return nil, err
	}
	return l, l.populate(ctx,
		step{l.roles, func(i int) error { return l.createRole(ctx, l.role(i)) }},
		step{len(l.keys), func(i int) error { return l.createKey(ctx, i) }},
		step{len(l.tokens), func(i int) (err error) {
			l.tokens[i], err = l.login(ctx, i)
			return err
		}})
}

func (l *lockstep) vaultURLs() (urls []string) {
	for _, n := range l.Nodes {
		urls = append(urls, l.VaultURL(n))
	}
	return urls
}

// connect returns a client of all nodes, which tries the given one first.
func (l *lockstep) connect(first int, c client.Config) (*client.Client, error) {
	first %= len(l.urls)
	c.Addrs, c.HTTP = slices.Concat(l.urls[first:], l.urls[:first]), cmp.Or(c.HTTP, l.http)
	return client.New(c)
}

func (l *lockstep) createBroker(ctx context.Context, node int) error {
	if _, err := l.root.CreateUser(ctx, &kms.CreateUserRequest{Name: "broker"}); err != nil {
		return err
	}
	key, err := l.root.CreateAccessKey(ctx, &kms.IdentityRequest{Name: "broker"})
	if err != nil {
		return err
	}
	l.broker, err = l.connect(node,
		client.Config{AccessKeyID: key.AccessKey.AccessKeyID, SecretAccessKey: string(key.SecretAccessKey)})
	return err
}

func (l *lockstep) createRole(ctx context.Context, name string) error {
	trust := policy(`"Effect":"Allow","Action":"sts:AssumeRole","Principal":{"AWS":%q}},
		{"Effect":"Allow","Action":"sts:AssumeRoleWithWebIdentity","Principal":{"Federated":"auth/approle"}`,
		iam+"user/broker")
	_, err := l.root.CreateRole(ctx, &kms.CreateRoleRequest{Name: name, AssumeRolePolicyDocument: trust})
	for i := 0; i < len(statements) && err == nil; i++ {
		err = l.root.PutRolePolicy(ctx, &kms.PutInlinePolicyRequest{Name: name, PolicyName: fmt.Sprint("policy-", i),
			PolicyDocument: policy(statements[i], name)})
	}
	return err
}

func (l *lockstep) createKey(ctx context.Context, i int) error {
	made, err := l.root.CreateKey(ctx,
		&kms.CreateKeyRequest{AliasName: "alias/" + l.name(i), Tags: map[string]string{"app": l.role(i)}})
	if err == nil {
		l.keys[i] = made.Key.KeyID
	}
	return err
}

// login returns a new token for session i.
func (l *lockstep) login(ctx context.Context, i int, opts ...client.Option) (string, error) {
	session, err := l.broker.AssumeRole(ctx,
		&kms.AssumeRoleRequest{RoleARN: iam + "role/" + l.role(i), RoleSessionName: fmt.Sprint("pod-", i)}, opts...)
	if err != nil {
		return "", err
	}
	l.accessKeys[i] = lab.Credential{ID: session.AccessKeyID, Secret: string(session.SecretAccessKey)}
	return string(session.SessionToken), nil
}

// startBao starts a single node, so that its CPU time has no replication in it.
func (b *bench) startBao(ctx context.Context) (*fleet, error) {
	f, _, err := b.startBaoNodes(ctx, 1)
	return f, err
}

func (b *bench) startBaoNodes(ctx context.Context, count int) (*fleet, *lab.Bao, error) {
	bao := &lab.Bao{Program: b.bao, Dir: b.dir, BasePort: b.basePort, Nodes: count, TLS: &b.cert}
	b.stops = append(b.stops, bao.Close)
	if err := bao.Start(ctx); err != nil {
		return nil, nil, err
	}
	f := b.newFleet(1)
	f.admin, f.vaultURL, f.pid = bao.API, bao.URL, bao.PIDs[0]
	// Prometheus metrics would make each request slower. The heap profile ends with the same counters.
	f.metricsURL, f.collections, f.allocated = bao.URL+"/v1/sys/pprof/heap?debug=1", "# NumGC =", "# TotalAlloc ="
	return f, bao, f.populate(ctx,
		step{1, func(int) error { return bao.Call(ctx, "/v1/sys/mounts/transit", `{"type":"transit"}`, nil) }},
		step{len(f.keys), func(i int) error { return bao.Call(ctx, "/v1/transit/keys/"+f.name(i), "{}", nil) }},
		step{f.roles, func(i int) error {
			body := fmt.Sprintf(`{"policy":%q}`, fmt.Sprintf(baoPolicy, f.role(i)))
			return bao.Call(ctx, "/v1/sys/policies/acl/"+f.role(i), body, nil)
		}},
		step{len(f.tokens), func(i int) error {
			var made struct {
				Auth struct {
					Token string `json:"client_token"`
				}
			}
			body := fmt.Sprintf(`{"policies":[%q],"no_default_policy":true,"ttl":"1h","type":%q}`,
				f.role(i), b.tokenType)
			err := bao.Call(ctx, "/v1/auth/token/create-orphan", body, &made)
			f.tokens[i] = made.Auth.Token
			return err
		}})
}
