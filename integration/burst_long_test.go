//go:build long && linux

package integration

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/config"
)

// TestFullQueuesFitInto256MiB floods the queues together until each has refused requests. The node has the runtime
// limit that it derives from a cgroup of 256 MiB, and more connections than it would allow by default.
func TestFullQueuesFitInto256MiB(t *testing.T) {
	c := testcluster.Start(t, testcluster.Options{Nodes: 1, Processes: true,
		Env:    []string{"GOMEMLIMIT=230MiB", "GOMAXPROCS=2"},
		Config: func(_ int, cfg *config.Node) { cfg.Limits.MaxConnections = 5000 }})
	node, root, fixture := c.Nodes[0], c.Client(), &identityFixture{c: c}
	user := func(name string) *client.Client {
		key := fixture.newUser(t, root, name, allowing("*", "*"))
		return node.ClientWith(client.Config{AccessKeyID: key.AccessKey.AccessKeyID,
			SecretAccessKey: string(key.SecretAccessKey), Attempts: 1})
	}

	key := createKey(t, root, "shared")
	rsa, err := root.CreateKey(background(t), &kms.CreateKeyRequest{KeySpec: kms.RSA4096, KeyUsage: kms.SignVerify})
	check(t, err)
	issuer, login := podLogin(t, c, "pod")
	hangIssuer(t, issuer)
	noisy, quiet := user("noisy"), user("quiet")
	floods := map[string]func(context.Context) error{
		"logins": login,
		"signatures": func(ctx context.Context) error {
			return errOnly(noisy.Sign(ctx, &kms.SignRequest{KeyID: rsa.Key.KeyID, Message: make([]byte, 4096),
				SigningAlgorithm: "RSASSA_PSS_SHA_256"}))
		},
		"key pairs": func(ctx context.Context) error {
			return errOnly(noisy.GenerateDataKeyPair(ctx,
				&kms.GenerateDataKeyPairRequest{KeyID: key, KeyPairSpec: kms.RSA4096}))
		},
		"changes": func(ctx context.Context) error {
			return errOnly(noisy.UpdateKeyDescription(ctx,
				&kms.UpdateKeyDescriptionRequest{KeyID: key, Description: time.Now().String()}))
		},
		"searches": func(ctx context.Context) error {
			return errOnly(noisy.LookupEvents(ctx, &kms.LookupEventsRequest{Limit: 1000}))
		},
	}

	ctx, cancel := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer cancel()
	refusals := map[string]*atomic.Int64{}
	for name, send := range floods {
		refused := new(atomic.Int64)
		refusals[name] = refused
		for range 600 {
			clients.Go(func() {
				for ctx.Err() == nil {
					if e := kms.AsError(send(ctx)); e != nil {
						if e.Reason == kms.ReasonBusy && !strings.Contains(e.Message, "short of memory") {
							refused.Add(1)
						}
						time.Sleep(time.Second) // as Retry-After asks
					}
				}
			})
		}
	}

	c.Eventually(2*time.Minute, "refusals by each queue", func(context.Context) error {
		for name, refused := range refusals {
			if refused.Load() < 100 {
				return notYet("%s still have room", name)
			}
		}
		return nil
	})

	served := 0
	for range 20 {
		if encrypts(ctx, quiet, key) == nil {
			served++
		}
	}

	peak := peakMemory(t, node)
	t.Logf("peak %d MiB; %d of another user's 20 encryptions were served", peak>>20, served)
	if peak > 256<<20 || served == 0 {
		t.Error("the node used too much memory, or served nobody else")
	}
}
