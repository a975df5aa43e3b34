package main

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/bench/lab"
	"github.com/lockstep-kms/lockstep/kms"
)

// These are added to -base-port. A single OpenBao node leaves them free.
const (
	issuerPort  = 5
	haproxyPort = 6 // The next port relays its health checks.
)

var encodedValue = base64.StdEncoding.EncodeToString([]byte(secretValue))

// rollout is a fleet whose pods all start at once. Each opens a connection, logs in with an OIDC token, reads its
// secret, decrypts and keeps the connection. It gives up at its first failure.
type rollout struct {
	*fleet
	label       string
	urls        []string              // the pods are spread over these
	ciphertexts []string              // by key
	cluster     *lockstep             // nil for OpenBao
	trust       func(ca string) error // changes the issuer's CA at the server

	last, median []float64 // seconds until a pod is served or has failed, by round
	elections    float64
	failures     map[failure][]error
}

// failure is a kind of failed call.
type failure struct {
	call   string
	status int // 0 if there was no response, or a wrong one
}

func (b *bench) runDeploy(ctx context.Context) error {
	l, err := b.startLockstep(ctx, 1)
	if err != nil {
		return err
	}
	is, err := b.newIssuer(l.fleet)
	if err != nil {
		return err
	}
	rollouts, err := b.lockstepRollouts(ctx, l, is)
	if err != nil {
		return err
	}

	if len(b.selected("bao")) > 0 {
		r, err := b.baoRollout(ctx, is)
		if err != nil {
			return err
		}
		rollouts = append(rollouts, r)
	}
	return b.measureRollouts(ctx, is, rollouts)
}

func (b *bench) lockstepRollouts(ctx context.Context, l *lockstep, is *issuer) ([]*rollout, error) {
	provider := &kms.CreateOIDCProviderRequest{URL: is.url(), ClientIDList: []string{audience}}
	if _, err := l.root.CreateOpenIDConnectProvider(ctx, provider); err != nil {
		return nil, err
	}

	direct := rollout{fleet: l.fleet, label: "direct", urls: l.vaultURLs(), cluster: l, trust: func(ca string) error {
		q := &kms.UpdateOIDCProviderRequest{Provider: is.host, CACertificate: &ca}
		_, err := l.root.UpdateOpenIDConnectProvider(ctx, q, client.WaitAll(10*time.Second))
		return err
	}}
	err := direct.prepare(ctx, func(role string) error {
		trust := policy(`"Effect":"Allow","Action":"sts:AssumeRoleWithWebIdentity",
			"Principal":{"Federated":"`+iam+`oidc-provider/`+is.host+`"},
			"Condition":{"StringEquals":{"`+is.host+`:sub":%q}}`, subject(role))
		_, err := l.root.UpdateAssumeRolePolicy(ctx,
			&kms.UpdateAssumeRolePolicyRequest{Name: role, PolicyDocument: trust})
		return err
	})
	if err != nil || b.haproxy == "" {
		return []*rollout{&direct}, err
	}

	url, err := b.startHAProxy(ctx, direct.urls)
	if err != nil {
		return nil, fmt.Errorf("starting HAProxy (see -haproxy): %w", err)
	}
	balanced := direct
	balanced.label = "haproxy"
	balanced.urls = []string{url}
	return []*rollout{&direct, &balanced}, nil
}

func (b *bench) baoRollout(ctx context.Context, is *issuer) (*rollout, error) {
	f, err := b.startBao(ctx)
	if err != nil {
		return nil, err
	}
	if err := f.admin.Call(ctx, "/v1/sys/auth/jwt", `{"type":"jwt"}`, nil); err != nil {
		return nil, err
	}

	r := &rollout{fleet: f, label: "bao", urls: []string{f.vaultURL}, trust: func(ca string) error {
		return f.admin.Call(ctx, "/v1/auth/jwt/config",
			fmt.Sprintf(`{"oidc_discovery_url":%q,"oidc_discovery_ca_pem":%q}`, is.url(), ca), nil)
	}}
	return r, r.prepare(ctx, func(role string) error {
		return f.admin.Call(ctx, "/v1/auth/jwt/role/"+role, fmt.Sprintf(`{"role_type":"jwt","user_claim":"sub",
			"bound_audiences":[%q],"bound_subject":%q,"token_policies":[%q],"token_no_default_policy":true,
			"token_ttl":"1h","token_type":%q}`, audience, subject(role), role, b.tokenType), nil)
	})
}

// prepare lets the pods of each role log in, and encrypts a value under each key.
func (r *rollout) prepare(ctx context.Context, admit func(role string) error) error {
	r.ciphertexts = make([]string, len(r.keys))
	return runSteps(ctx, step{r.roles, func(i int) error { return admit(r.role(i)) }},
		step{len(r.keys), func(i int) error {
			var got struct{ Data struct{ Ciphertext string } }
			err := r.admin.Call(ctx, "/v1/transit/encrypt/"+r.name(i), `{"plaintext":"`+encodedValue+`"}`, &got)
			r.ciphertexts[i] = got.Data.Ciphertext
			return err
		}})
}

func (b *bench) measureRollouts(ctx context.Context, is *issuer, rollouts []*rollout) (err error) {
	for round := range b.rounds {
		fmt.Printf("round %d of %d\n", round+1, b.rounds)
		for _, r := range rollouts {
			if err := b.rollOut(ctx, is, r); err != nil {
				return fmt.Errorf("%s: %w", r.label, err)
			}
		}
	}

	fmt.Println("\nseconds until done  half    all (rounds)        failed  elections")
	for _, r := range rollouts {
		r.print()
		if r.cluster != nil && len(r.failures) > 0 {
			err = errors.Join(err, fmt.Errorf("%s: calls failed", r.label))
		}
		if r.elections > 0 {
			err = errors.Join(err, fmt.Errorf("%s: an election took place", r.label))
		}
	}
	return err
}

// rollOut measures one round.
func (b *bench) rollOut(ctx context.Context, is *issuer, r *rollout) error {
	ca, err := is.renewCA(b.dir)
	if err != nil {
		return err
	}
	if err := r.trust(ca); err != nil {
		return err
	}
	before, err := r.cluster.term(ctx)
	if err != nil {
		return err
	}

	is.fetches.Store(0)
	served := b.burst(is, r)
	if served > 0 && is.fetches.Load() == 0 {
		return errors.New("the key cache was not cold: nobody fetched the issuer's keys")
	}

	if err := lab.Pause(ctx, b.settle); err != nil { // An election may be under way.
		return err
	}
	after, err := r.cluster.term(ctx)
	r.elections += after - before
	return err
}

// burst starts all pods at once, records the results and returns how many were served.
func (b *bench) burst(is *issuer, r *rollout) (served int) {
	conns := make([]*lab.Conn, len(is.tokens))
	defer closeAll(conns)
	errs := make([]error, len(conns))
	took := make([]float64, len(conns))

	var wg sync.WaitGroup
	began := time.Now()
	for i := range conns {
		wg.Go(func() {
			conns[i], errs[i] = b.startPod(r, i, is.tokens[i])
			took[i] = time.Since(began).Seconds()
		})
	}
	wg.Wait()

	r.last = append(r.last, slices.Max(took))
	r.median = append(r.median, lab.Median(took))
	for _, err := range errs {
		if err == nil {
			served++
		} else {
			r.count(err)
		}
	}
	return served
}

// startPod makes the calls of pod i. Its error begins with the name of the call. The caller closes the connection.
func (b *bench) startPod(r *rollout, i int, jwt string) (*lab.Conn, error) {
	host := strings.TrimPrefix(r.urls[i%len(r.urls)], "https://")
	conn, err := lab.DialTLS(host, b.cert.Client)
	if err != nil {
		return nil, fmt.Errorf("connect: %w", err)
	}
	token, err := r.logInAndRead(conn, host, i, "jwt", fmt.Sprintf(`{"role":%q,"jwt":%q}`, r.role(i), jwt))
	if err != nil {
		return conn, err
	}

	var got struct{ Data struct{ Plaintext string } }
	body := fmt.Sprintf(`{"ciphertext":%q}`, r.ciphertexts[i%len(r.ciphertexts)])
	if err := call(conn, post(host, "/v1/transit/decrypt/"+r.name(i), token, body), &got); err != nil {
		return conn, fmt.Errorf("decrypt: %w", err)
	}
	if got.Data.Plaintext != encodedValue {
		return conn, errors.New("decrypt: the plaintext has another value")
	}
	return conn, nil
}

// count records an error of startPod.
func (r *rollout) count(err error) {
	var kind failure
	kind.call, _, _ = strings.Cut(err.Error(), ":")
	if refusal, ok := errors.AsType[*lab.StatusError](err); ok {
		kind.status = refusal.Status
	}

	if r.failures == nil {
		r.failures = map[failure][]error{}
	}
	r.failures[kind] = append(r.failures[kind], err)
}

func (r *rollout) print() {
	failed := 0
	for _, errs := range r.failures {
		failed += len(errs)
	}
	fmt.Printf("  %-16s %5.1f %6.1f (%4.1f to %4.1f) %7d", r.label, lab.Median(r.median), lab.Median(r.last),
		slices.Min(r.last), slices.Max(r.last), failed)
	if r.cluster != nil {
		fmt.Printf(" %10.0f", r.elections)
	}
	fmt.Println()

	order := func(a, b failure) int { return cmp.Or(a.status-b.status, strings.Compare(a.call, b.call)) }
	for _, kind := range slices.SortedFunc(maps.Keys(r.failures), order) {
		example, _, _ := strings.Cut(r.failures[kind][0].Error(), "\n")
		fmt.Printf("    %d like %s\n", len(r.failures[kind]), example)
	}
}
