package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/bench/lab"
	"github.com/lockstep-kms/lockstep/kms"
)

// crowd is a fleet whose clients all return at once, as after an outage. Each opens a connection with a full TLS
// handshake, logs in with AppRole, reads its secret and keeps the connection.
type crowd struct {
	*fleet
	label     string
	urls      []string  // the clients are spread over these
	secretIDs []string  // by role
	cluster   *lockstep // nil for OpenBao

	last, median []float64 // seconds until a client is served, by round
	elections    float64

	mu       sync.Mutex
	failures []error // of attempts that were repeated; guarded by mu
}

func (b *bench) runReconnect(ctx context.Context) error {
	crowds, err := b.lockstepCrowds(ctx)
	if err != nil {
		return err
	}
	if len(b.selected("bao")) > 0 {
		c, err := b.baoCrowd(ctx)
		if err != nil {
			return err
		}
		crowds = append(crowds, c)
	}
	for round := range b.rounds {
		fmt.Printf("round %d of %d\n", round+1, b.rounds)
		for _, c := range crowds {
			if err := b.rush(ctx, c); err != nil {
				return fmt.Errorf("%s: %w", c.label, err)
			}
		}
	}
	fmt.Println("\nseconds until served  half    all (rounds)        retries  elections")
	for _, c := range crowds {
		fmt.Printf("  %-18s %5.1f %6.1f (%4.1f to %4.1f) %8d", c.label, lab.Median(c.median), lab.Median(c.last),
			slices.Min(c.last), slices.Max(c.last), len(c.failures))
		if c.cluster != nil {
			fmt.Printf(" %10.0f", c.elections)
		}
		fmt.Println()
		if len(c.failures) > 0 {
			fmt.Println("    first retry after:", c.failures[0])
		}
		if c.elections > 0 {
			err = errors.New("an election took place while the clients reconnected")
		}
	}
	return err
}

func (b *bench) lockstepCrowds(ctx context.Context) ([]*crowd, error) {
	l, err := b.startLockstep(ctx, 1)
	if err != nil {
		return nil, err
	}
	secretIDs, err := l.enableAppRole(ctx, func(role string) error {
		q := &kms.UpdateRoleRequest{Name: role, RoleID: &role}
		if b.tokenType == "service" { // A token that can be renewed is stored.
			q.TokenTTL, q.TokenMaxTTL = new(600), new(3600)
		}
		_, err := l.root.UpdateRole(ctx, q)
		return err
	})
	if err != nil {
		return nil, err
	}
	leader, err := l.Leader(ctx)
	if err != nil {
		return nil, err
	}
	urls := l.vaultURLs()
	at := func(label string, urls ...string) *crowd {
		return &crowd{fleet: l.fleet, label: label, urls: urls, secretIDs: secretIDs, cluster: l}
	}
	return []*crowd{at("three nodes", urls...), at("leader", urls[leader]), at("follower", urls[(leader+1)%nodes])}, nil
}

func (b *bench) baoCrowd(ctx context.Context) (*crowd, error) {
	f, err := b.startBao(ctx)
	if err != nil {
		return nil, err
	}
	if err := f.admin.Call(ctx, "/v1/sys/auth/approle", `{"type":"approle"}`, nil); err != nil {
		return nil, err
	}
	secretIDs, err := f.enableAppRole(ctx, func(role string) error {
		return f.admin.Call(ctx, "/v1/auth/approle/role/"+role, fmt.Sprintf(`{"role_id":%q,"token_policies":[%[1]q],
			"token_no_default_policy":true,"token_ttl":"1h","token_type":%q}`, role, b.tokenType), nil)
	})
	return &crowd{fleet: f, label: "bao", urls: []string{f.vaultURL}, secretIDs: secretIDs}, err
}

// enableAppRole configures each role, whose role ID must be its name, and returns a secret ID for each.
func (f *fleet) enableAppRole(ctx context.Context, configure func(role string) error) ([]string, error) {
	ids := make([]string, f.roles)
	return ids, runSteps(ctx, step{f.roles, func(i int) error { return configure(f.role(i)) }},
		step{f.roles, func(i int) error {
			var made struct {
				Data struct {
					ID string `json:"secret_id"`
				}
			}
			err := f.admin.Call(ctx, "/v1/auth/approle/role/"+f.role(i)+"/secret-id", "{}", &made)
			ids[i] = made.Data.ID
			return err
		}})
}

// rush measures one round.
func (b *bench) rush(ctx context.Context, c *crowd) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
	defer cancel()
	before, err := c.cluster.term(ctx)
	if err != nil {
		return err
	}
	conns, took := make([]*lab.Conn, b.sessions), make([]float64, b.sessions)
	var wg sync.WaitGroup
	began := time.Now()
	for i := range conns {
		wg.Go(func() {
			conns[i] = b.persist(ctx, c, i)
			took[i] = time.Since(began).Seconds()
		})
	}
	wg.Wait()
	closeAll(conns)
	if slices.Contains(conns, nil) {
		return fmt.Errorf("not every client was served: %w", c.failures[len(c.failures)-1])
	}
	c.last = append(c.last, slices.Max(took))
	c.median = append(c.median, lab.Median(took))
	if err := lab.Pause(ctx, b.settle); err != nil { // An election may be under way.
		return err
	}
	after, err := c.cluster.term(ctx)
	c.elections += after - before
	if err != nil || c.cluster == nil || b.tokenType != "service" {
		return err
	}
	// Without this, the account would reach its limit of stored tokens, and later rounds would store none.
	return runSteps(ctx, step{c.roles, func(i int) error {
		_, err := c.cluster.root.RevokeSessions(ctx, &kms.RevokeSessionsRequest{Name: c.role(i)})
		return err
	}})
}

// term returns the highest Raft term among the nodes, or 0 if l is nil.
func (l *lockstep) term(ctx context.Context) (highest float64, err error) {
	if l == nil {
		return 0, nil
	}
	for _, url := range l.urls {
		term, err := l.metric(ctx, url+"/metrics", "lockstep_raft_term")
		if err != nil {
			return 0, err
		}
		highest = max(highest, term)
	}
	return highest, nil
}

// persist returns the connection of client i once it is served, or nil if ctx ends first.
func (b *bench) persist(ctx context.Context, c *crowd, i int) *lab.Conn {
	host := strings.TrimPrefix(c.urls[i%len(c.urls)], "https://")
	for {
		conn, err := lab.DialTLS(host, b.cert.Client)
		if err == nil {
			body := fmt.Sprintf(`{"role_id":%q,"secret_id":%q}`, c.role(i), c.secretIDs[i%c.roles])
			if _, err = c.logInAndRead(conn, host, i, "approle", body); err == nil {
				return conn
			}
			conn.Close()
		}
		c.mu.Lock()
		c.failures = append(c.failures, err)
		c.mu.Unlock()
		if lab.Pause(ctx, time.Second+rand.N(time.Second/2)) != nil { // as before the first retry of Vault's Go client
			return nil
		}
	}
}

// logInAndRead logs client i in at an auth mount, reads its secret and returns its token.
func (f *fleet) logInAndRead(conn *lab.Conn, host string, i int, mount, body string) (token string, err error) {
	var got struct {
		Auth *struct {
			Token string `json:"client_token"`
		}
		Data struct{ Data json.RawMessage }
	}
	login := lab.FormatRequest(http.MethodPost, &url.URL{Host: host, Path: "/v1/auth/" + mount + "/login"}, body)
	if err := call(conn, login, &got); err != nil {
		return "", fmt.Errorf("login: %w", err)
	}
	if got.Auth == nil {
		return "", errors.New("login: no token")
	}

	token = got.Auth.Token
	read := lab.FormatRequest(http.MethodGet, &url.URL{Host: host, Path: "/v1/kv/data/" + f.name(i)}, "",
		"X-Vault-Token: "+token)
	if err := call(conn, read, &got); err != nil {
		return "", fmt.Errorf("read: %w", err)
	}
	if string(got.Data.Data) != secretValue {
		return "", errors.New("read: the secret has another value")
	}
	return token, nil
}

// post formats a POST with a token to the Vault API.
func post(host, path, token, body string) lab.Request {
	return lab.FormatRequest(http.MethodPost, &url.URL{Host: host, Path: path}, body, "X-Vault-Token: "+token)
}

// call sends a request that must succeed, and decodes the response unless answer is nil.
func call(conn *lab.Conn, r lab.Request, answer any) error {
	status, body, err := conn.Do(r, time.Minute)
	if err == nil && status != http.StatusOK {
		return &lab.StatusError{Request: "status", Status: status, Body: body[:min(len(body), 300)]}
	}
	if err != nil || answer == nil {
		return err
	}
	return json.Unmarshal(body, answer)
}
