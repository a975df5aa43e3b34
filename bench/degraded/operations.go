//go:build linux

package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/api/kmip/ttlv"
	"github.com/lockstep-kms/lockstep/bench/lab"
)

const (
	callTimeout = 10 * time.Second
	patience    = 50 * time.Millisecond // how long a call holds up the other operations

	kmipCreate, kmipActivate = 0x01, 0x12

	trust = `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"sts:AssumeRoleWithWebIdentity",` +
		`"Principal":{"Federated":"auth/approle"}}}`
	policy = `{"Version":"2012-10-17","Statement":{"Sid":"S#","Effect":"Allow","Action":"kms:Encrypt","Resource":"*"}}`
)

type operation struct {
	name string
	door func(node int) (address string, _ *tls.Config)
	call call
}

// call makes one call and returns its latency.
type call func(*lab.Conn) (time.Duration, error)

// samples are the latencies of one operation, up to its first failure.
type samples struct {
	took []time.Duration
	err  error
}

// request returns the call that expects a status. A # in its body becomes a new number in base64 each time, so that
// every write changes something.
func request(method, target, body string, want int, headers ...string) call {
	n := 0
	path, query, _ := strings.Cut(target, "?")
	u := &url.URL{Host: "127.0.0.1", Opaque: "/v1/" + path, RawQuery: query}
	return func(conn *lab.Conn) (time.Duration, error) {
		n++
		number := base64.StdEncoding.EncodeToString(fmt.Appendf(nil, "%09d", n))
		q := lab.FormatRequest(method, u, strings.ReplaceAll(body, "#", number), headers...)
		begun := time.Now()
		status, response, err := conn.Do(q, callTimeout)
		if err == nil && status != want {
			err = &lab.StatusError{Request: target, Status: status, Body: response}
		}
		return time.Since(begun), err
	}
}

func createAndActivate(conn *lab.Conn) (time.Duration, error) {
	conn.Exchange = lab.KMIPExchange
	begun := time.Now()
	_, id, err := conn.Do(lab.KMIPRequest(kmipCreate, ttlv.ObjectType.Enum(2), ttlv.TemplateAttribute.Of(
		lab.KMIPAttribute("Cryptographic Algorithm", ttlv.AttributeValue.Enum(3)),
		lab.KMIPAttribute("Cryptographic Length", ttlv.AttributeValue.Int(256)),
		lab.KMIPAttribute("Cryptographic Usage Mask", ttlv.AttributeValue.Int(12)))), callTimeout)
	if err == nil {
		_, _, err = conn.Do(lab.KMIPRequest(kmipActivate, ttlv.UniqueIdentifier.Text(string(id))), callTimeout)
	}
	return time.Since(begun), err
}

// prepare creates what the operations need, and returns them.
func (c *cluster) prepare(ctx context.Context, dir string) ([]operation, error) {
	var login struct {
		SecretID string `json:"secret_id"`
	}
	create := func(path, body string) error {
		return c.Call(ctx, http.MethodPost, c.Nodes[0].URL+"/v1/"+path, body, &login)
	}
	key, keyErr := c.CreateKey(ctx, c.Nodes[0])
	spare, spareErr := c.CreateKey(ctx, c.Nodes[0])
	stranger, accountErr := c.CreateAccount(ctx)
	client, err := c.EnrollKMIP(ctx, filepath.Join(dir, "client"))
	err = cmp.Or(keyErr, spareErr, accountErr, err,
		create("secrets/kv%2Fread/value", `{"value":"e30="}`),
		create("secrets/kv%2Fwritten/value", `{"value":"e30="}`),
		c.Call(ctx, http.MethodPut, c.Nodes[0].URL+"/v1/secrets/kv%2Fwritten", `{"max_versions":10}`, &login),
		create("roles", fmt.Sprintf(`{"name":"app","assume_role_policy_document":%q}`, trust)),
		c.RunCLI(ctx, "role", "update", "app", "--role-id", "app", "--token-ttl", "20m", "--token-max-ttl", "4h"),
		create("roles/app/secret-ids", "{}"))

	rest := func(i int) (string, *tls.Config) { return c.Nodes[i].Address(), nil }
	vault := func(i int) (string, *tls.Config) { return strings.TrimPrefix(c.VaultURL(c.Nodes[i]), "http://"), nil }
	kmip := func(i int) (string, *tls.Config) { return c.KMIPAddress(i), client }
	root := c.Root().Header()
	get := func(path string) call { return request(http.MethodGet, path, "", http.StatusOK, root) }
	post := func(path, body string) call { return request(http.MethodPost, path, body, http.StatusOK, root) }
	return []operation{
		{"encrypt", rest, post("keys/"+key+"/encrypt", `{"plaintext":"#"}`)},
		{"read a secret", rest, get("secrets/kv%2Fread/value")},
		{"describe a key", rest, get("keys/" + key)}, // a linearizable read
		{"a refusal", rest, request(http.MethodPost, "keys/arn:aws:kms:us-east-1:000000000000:key%2F"+key+"/encrypt",
			`{"plaintext":"#"}`, http.StatusForbidden, stranger.Header())},
		{"AppRole login", vault, request(http.MethodPost, "auth/approle/login",
			fmt.Sprintf(`{"role_id":"app","secret_id":%q}`, login.SecretID), http.StatusOK)},
		{"create a key", rest, request(http.MethodPost, "keys", "{}", http.StatusCreated, root)},
		{"write a secret", rest, post("secrets/kv%2Fwritten/value", `{"value":"eyJuIjoi#In0="}`)}, // {"n":"#"}
		{"write a policy", rest, post("roles/app/put-role-policy",
			fmt.Sprintf(`{"policy_name":"bench","policy_document":%q}`, policy))},
		{"disable a key", rest, func(conn *lab.Conn) (time.Duration, error) {
			took, err := post("keys/"+spare+"/disable", "{}")(conn)
			_, undoErr := post("keys/"+spare+"/enable?wait=none", "{}")(conn)
			return took, errors.Join(err, undoErr)
		}},
		{"Create+Activate", kmip, createAndActivate},
		{"last use", rest, get("keys/" + key + "/get-key-last-usage")},
		{"audit search", rest, get("audit/events?limit=10")},
	}, err
}

// measure calls the operations in turn at a node, so that quick calls do not compete. A slow call continues in the
// background, and its operation misses its turns meanwhile.
func (c *cluster) measure(ctx context.Context, node int) []samples {
	all := make([]samples, len(c.operations))
	conns := make([]*lab.Conn, len(all))
	busy := make([]atomic.Bool, len(all))
	for i, op := range c.operations {
		all[i].err = c.network.Hosts[node].Do(func() (err error) {
			conns[i], err = lab.DialTLS(op.door(node))
			return err
		})
		if all[i].err == nil {
			defer conns[i].Close()
		}
	}
	var calls sync.WaitGroup
	for begun := time.Now(); ; {
		for i, op := range c.operations {
			if busy[i].Swap(true) || all[i].err != nil {
				continue
			}
			turn, end := context.WithTimeout(ctx, patience)
			calls.Go(func() {
				defer end()
				took, err := op.call(conns[i])
				all[i] = samples{append(all[i].took, took), err}
				busy[i].Store(false)
			})
			<-turn.Done()
		}
		if time.Since(begun) >= *duration || lab.Pause(ctx, time.Millisecond) != nil {
			calls.Wait()
			return all
		}
	}
}
