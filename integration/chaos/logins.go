package chaos

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/transport"
)

// VaultPort is where every machine serves Vault's API.
const VaultPort = ":8400"

func (n *node) vaultURL() string { return n.api[:strings.LastIndex(n.api, ":")] + VaultPort }

// countedRole has secret ids and tokens with countedUses uses. Like every AppRole here, its role id is its name.
const (
	countedRole = "counted"
	countedUses = 2
)

// counted is a secret id or else a token of countedRole.
type counted struct{ name, secretID, token string }

func (u *users) addAppRole(name string, uses int) error {
	return errors.Join(u.setUp(func(ctx context.Context, c *client.Client, o ...client.Option) error {
		_, err := c.CreateRole(ctx, &kms.CreateRoleRequest{Name: name, AssumeRolePolicyDocument: `{
			"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"sts:AssumeRoleWithWebIdentity",
			"Principal":{"Federated":"auth/approle"}}}`}, o...)
		return err
	}), u.setUp(func(ctx context.Context, c *client.Client, o ...client.Option) error {
		_, err := c.UpdateRole(ctx, &kms.UpdateRoleRequest{Name: name, RoleID: &name, TokenTTL: new(32 * 86400),
			TokenUses: &uses, SecretIDUses: &uses}, o...)
		return err
	}))
}

// newSecretID stores the accessor and the secret id in made.
func newSecretID(role string, made *identity) change {
	return func(ctx context.Context, c *client.Client, o ...client.Option) error {
		a, err := c.CreateSecretID(ctx, &kms.CreateSecretIDRequest{Name: role}, o...)
		if err == nil {
			*made = identity{id: a.Entry.Accessor, secret: string(a.SecretID)}
		}
		return err
	}
}

// callVault makes a login or a renewal at the Vault door, and returns the token.
func (u *users) callVault(ctx context.Context, n *node, path, token, body string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	q, err := http.NewRequestWithContext(ctx, http.MethodPost, n.vaultURL()+"/v1/auth/"+path, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	q.Header.Set("X-Vault-Token", token)
	got, err := u.http.Do(q)
	if err != nil {
		return "", err
	}
	defer got.Body.Close()
	var a struct {
		Errors []string
		Auth   struct {
			Token string `json:"client_token"`
		}
	}
	switch err = json.NewDecoder(got.Body).Decode(&a); got.StatusCode {
	case http.StatusOK:
		return a.Auth.Token, err
	case http.StatusBadRequest, http.StatusForbidden:
		return "", kms.Errorf(kms.CodeUnauthenticated, "%s", a.Errors)
	case http.StatusInternalServerError:
		u.withLock(func(h *check.History) { h.InternalError = fmt.Sprint(n.name, " answers: ", a.Errors) })
	}
	return "", fmt.Errorf("%s: %s", got.Status, a.Errors)
}

func (u *users) logIn(ctx context.Context, n *node, role, secretID string) (token string, err error) {
	return u.callVault(ctx, n, "approle/login", "", fmt.Sprintf(`{"role_id":%q,"secret_id":%q}`, role, secretID))
}

// keepLoggingIn uses secret ids and tokens at several nodes at once. It comes back to old ones, which a restore or a
// failover might have given their uses back.
func (u *users) keepLoggingIn(ctx context.Context, rng *rand.Rand) {
	for transport.Pause(ctx, time.Duration(rng.IntN(2000))*time.Millisecond) {
		if len(u.counted) == 0 || rng.IntN(4) == 0 {
			var made identity
			if u.retryChange(ctx, rng, 1, &check.Op{}, newSecretID(countedRole, &made)) == nil {
				u.counted = append(u.counted, counted{name: "secret id " + u.uniqueString(), secretID: made.secret})
			}
			continue
		}
		c := pick(rng, u.counted...)
		tokens := make([]string, 1+rng.IntN(3))
		var tries sync.WaitGroup
		for i := range tokens {
			n := pick(rng, u.members()...)
			tries.Go(func() { tokens[i] = u.spend(ctx, n, c) })
		}
		if tries.Wait(); c.token == "" && tokens[0] != "" {
			u.counted = append(u.counted, counted{name: "token " + u.uniqueString(), token: tokens[0]})
		}
	}
}

// spend tries one use of c, and returns the token if that succeeds.
func (u *users) spend(ctx context.Context, n *node, c counted) (token string) {
	var err error
	if c.token == "" {
		token, err = u.logIn(ctx, n, countedRole, c.secretID)
	} else {
		token, err = u.callVault(ctx, n, "token/renew-self", c.token, "")
	}
	u.tracef("%s is used at %s: %v", c.name, n.name, err)
	u.count("call counted-use-" + string(outcome(err)))
	if err == nil {
		use := check.CountedUse{Name: c.name, Limit: countedUses, Node: n.name, At: u.now()}
		u.withLock(func(h *check.History) { h.CountedUses = append(h.CountedUses, use) })
	}
	return token
}
