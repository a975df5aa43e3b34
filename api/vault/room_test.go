package vault

import (
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/usage"
)

const lowered = 20

// lower lowers a limit for a test, which must not be parallel.
func lower(t *testing.T, limit *limits.Limit) {
	most := limit.Max
	limit.Max = lowered
	t.Cleanup(func() { limit.Max = most })
}

func (l logins) use(limit *limits.Limit) limits.Use {
	all := usage.Measure(usage.Source{View: l.node.Catalog.View(), Now: l.cluster.Now()})
	return all[slices.Index(limits.All, limit)]
}

func TestEndedTokensKeepNobodyOut(t *testing.T) {
	for name, end := range map[string]func(logins, []caller){
		"revoked": func(l logins, _ []caller) { l.do(kms.OpRevokeSessions, &kms.RevokeSessionsRequest{Name: "ci"}) },
		"expired": func(l logins, _ []caller) { l.cluster.Advance(2 * time.Hour) },
		"suspended": func(l logins, _ []caller) {
			l.do(kms.OpSuspendAccess, &kms.AccessRequest{Name: "ci"})
			l.do(kms.OpResumeAccess, &kms.AccessRequest{Name: "ci"})
		},
		"used up": func(l logins, held []caller) {
			for _, c := range held {
				c.lookup().is(200)
			}
			l.cluster.Advance(3 * time.Second)
		},
	} {
		for _, limit := range []*limits.Limit{limits.RoleTokens, limits.AccountTokens} {
			t.Run(name+" "+limit.Name, func(t *testing.T) {
				lower(t, limit)
				l := newLogins(t).appRole(kms.UpdateRoleRequest{TokenTTL: new(3600), TokenUses: new(1)})
				secret := l.secretID("")
				var held []caller
				for range lowered {
					held = append(held, l.holding(l.logInWith(secret)))
				}
				l.logInWith(secret).is(400, "role revoke-sessions")
				before := l.use(limit)
				if end(l, held); !before.Warns() || l.use(limit).Used != 0 {
					t.Errorf("before: %+v, after: %+v", before, l.use(limit))
				}
				var wg sync.WaitGroup
				var admitted atomic.Int32
				for range 2 * lowered {
					wg.Go(func() {
						if l.logInWith(secret).Code == 200 {
							admitted.Add(1)
						}
					})
				}
				if wg.Wait(); admitted.Load() != lowered || l.use(limit).Used != lowered {
					t.Errorf("%d logins, %+v", admitted.Load(), l.use(limit))
				}
			})
		}
	}
}

func TestExpiredSecretIDsKeepNobodyOut(t *testing.T) {
	for _, limit := range []*limits.Limit{limits.RoleSecretIDs, limits.AccountSecretIDs} {
		t.Run(limit.Name, func(t *testing.T) {
			lower(t, limit)
			l := newLogins(t).appRole(kms.UpdateRoleRequest{SecretIDTTL: new(600)})
			for range 2 {
				for range lowered {
					l.logInWith(l.secretID("")).is(200)
				}
				l.send("PUT", ciPath+"secret-id", "").is(400, "20 secret ids")
				before := l.use(limit)
				if l.cluster.Advance(time.Hour); !before.Warns() || l.use(limit).Warns() {
					t.Errorf("before: %+v, after: %+v", before, l.use(limit))
				}
			}
		})
	}
}

func TestTokensAreReservedForRolesThatNeedThem(t *testing.T) {
	lower(t, limits.UnreservedTokens)
	l := newLogins(t).appRole(kms.UpdateRoleRequest{TokenTTL: new(86400)})
	secret := l.secretID("")
	for range lowered {
		l.logInWith(secret)
	}
	l.logInWith(secret).is(200, `"lease_duration":3600`, "20 general-purpose renewable tokens")
	for _, q := range []kms.UpdateRoleRequest{{TokenUses: new(1)}, {TokenUses: new(0), TokenPeriodic: new(true)}} {
		q.Name = "ci"
		l.do(kms.OpUpdateRole, &q)
		l.logInWith(secret).is(200, `"lease_duration":86400`)
	}
	l.do(kms.OpDeleteRole, &kms.IdentityRequest{Name: "ci"})
	secret = l.appRole(kms.UpdateRoleRequest{TokenTTL: new(86400)}).secretID("")
	for range lowered {
		l.logInWith(secret).is(200, `"lease_duration":86400`)
	}
	l.logInWith(secret).is(200, `"lease_duration":3600`)
}
