package integration

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/config"
)

// podLogin registers an issuer and a role, and returns a login to the first node that is never retried.
func podLogin(t *testing.T, c *testcluster.Cluster, role string) (*oidctest.Issuer, func(context.Context) error) {
	ctx, issuer := background(t), oidctest.New(t)
	provider, err := c.Client().CreateOpenIDConnectProvider(ctx, &kms.CreateOIDCProviderRequest{URL: issuer.URL(),
		ClientIDList: []string{"lockstep"}, CACertificate: issuer.CA()})
	check(t, err)
	trust := `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"sts:AssumeRoleWithWebIdentity",
		"Principal":{"Federated":"` + provider.Provider.ARN + `"},
		"Condition":{"StringEquals":{"` + issuer.URL()[len("https://"):] + `:sub":"pod"}}}}`
	made, err := c.Client().CreateRole(ctx,
		&kms.CreateRoleRequest{Name: role, AssumeRolePolicyDocument: kms.PolicyDocument(trust)})
	check(t, err)

	token := kms.SensitiveString(issuer.Token(map[string]any{"sub": "pod", "aud": "lockstep"}))
	pod := c.Nodes[0].ClientWith(client.Config{Attempts: 1})
	return issuer, func(ctx context.Context) error {
		return errOnly(pod.AssumeRoleWithWebIdentity(ctx, &kms.AssumeRoleWithWebIdentityRequest{
			RoleARN: made.Role.ARN, RoleSessionName: "pod", WebIdentityToken: token}))
	}
}

// hangIssuer keeps an issuer from responding until the test ends.
func hangIssuer(t *testing.T, issuer *oidctest.Issuer) {
	issuer.Intercept(func(_ http.ResponseWriter, q *http.Request) bool {
		select {
		case <-q.Context().Done():
		case <-t.Context().Done():
		}
		return true
	})
}

// More logins wait for a hung issuer than the node has slots, and the rest of the flood is refused.
func TestHungIssuerFailsNobodyElse(t *testing.T) {
	t.Parallel()
	const slots = 8
	c := testcluster.Start(t, testcluster.Options{Nodes: 1,
		Config: func(_ int, cfg *config.Node) { cfg.Limits.MaxConcurrent = slots }})
	hung, waitingLogin := podLogin(t, c, "waiting")
	_, healthyLogin := podLogin(t, c, "healthy")
	hangIssuer(t, hung)

	ctx, cancel := context.WithCancel(background(t))
	var flood sync.WaitGroup
	defer flood.Wait()
	defer cancel()
	errs := make(chan error, 4*slots)
	for range cap(errs) {
		flood.Go(func() { errs <- waitingLogin(ctx) })
	}

	// A refusal for lack of a slot would mean that waiting logins hold those. One issuer gets half of the places.
	for range cap(errs) / 2 {
		if e := kms.AsError(<-errs); e.Reason != kms.ReasonBusy || !strings.Contains(e.Message, "too many tokens") {
			t.Fatalf("a login beyond the issuer's share got %v with the reason %q", e, e.Reason)
		}
	}

	check(t, healthyLogin(ctx))
}

func TestSimultaneousWritesToOneSecret(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Config: longRaftTimeouts})
	write := &kms.PutSecretRequest{Name: "kv/shared", Value: []byte(`{"a":"b"}`)}
	check(t, errOnly(c.Client().PutSecret(background(t), write)))

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var writers sync.WaitGroup
	for i := range 90 {
		node := c.Nodes[max(0, i%10-7)] // Most go to one node, and some conflict with them from the others.
		writer := node.ClientWith(client.Config{AccessKeyID: c.AccessKeyID, SecretAccessKey: c.SecretAccessKey,
			Attempts: 1})
		writers.Go(func() {
			if _, err := writer.PutSecret(ctx, write); err != nil {
				t.Errorf("write %d: %v", i, err)
			}
		})
	}
	writers.Wait()
}
