// Package usage finds the fullest holder of each limit in package limits. It reads counters and indexes, so its cost
// depends on the number of accounts and roles, and not on that of keys or secrets.
package usage

import (
	"cmp"
	"math"
	"strings"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/internal/retention"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/iam"
)

// Source holds what a measurement reads.
type Source struct {
	View    *catalog.View
	Limits  gate.Limits
	Regions []string
	Members int
	Now     int64 // Unix ms
}

type meter struct {
	Source
	fullest map[*limits.Limit]limits.Use
}

// Measure returns the highest use of each limit, in the order of limits.All.
func Measure(s Source) (all []limits.Use) {
	m := meter{s, map[*limits.Limit]limits.Use{}}
	accounts := s.View.Accounts("", math.MaxInt)
	for _, a := range accounts {
		m.account(kms.Scope{Account: a.ID})
		m.credentials(kms.Scope{Account: a.ID})
	}
	m.revocations(accounts)
	m.approvals()
	m.cluster()
	for _, l := range limits.All {
		m.add(l, kms.Scope{}, "", 0)
		for u := range s.View.Crowded(l) {
			if l != limits.SecretVersions || !m.dropsOldVersions(u) {
				m.fullest[l] = u
				break
			}
		}
		all = append(all, m.fullest[l])
	}
	return all
}

func (m meter) add(l *limits.Limit, s kms.Scope, holder string, used int64) {
	if old, ok := m.fullest[l]; !ok || used > old.Used {
		m.fullest[l] = limits.Use{Limit: l, Used: used, Max: m.Limits.Max(l), Scope: s, Holder: holder}
	}
}

func (m meter) count(scope fsm.ScopeID) int64 { return int64(m.View.Members(scope)) }

func (m meter) account(s kms.Scope) {
	ids, id := m.View.IDs(), s.Account
	for l, scope := range map[*limits.Limit]fsm.ScopeID{
		limits.Keys:         ids.KeysOf(id),
		limits.Secrets:      ids.SecretsOf(id),
		limits.SecretValues: ids.SecretValuesOf(id),
		limits.Mounts:       ids.MountsOf(id),
		limits.Objects:      ids.ObjectsOf(id),
		limits.Users:        ids.IdentitiesOf(id, kms.TypeUser),
		limits.Groups:       ids.IdentitiesOf(id, kms.TypeGroup),
		limits.Roles:        ids.IdentitiesOf(id, kms.TypeRole),
		limits.Policies:     ids.PoliciesOf(id),
		limits.Providers:    ids.ProvidersOf(id),
		limits.Suspensions:  ids.SuspensionsOf(id),

		limits.AccountApprovals: ids.ApprovalsOf(id, "")[1],
	} {
		m.add(l, s, "", m.count(scope))
	}
	m.add(limits.KeyBytes, s, "", m.Limits.CountedKeyBytes(m.View, id))
	m.add(limits.SecretBytes, s, "", m.View.SecretBytes(id))
	for _, s.Region = range m.Regions {
		m.add(limits.ManagedKeys, s, "region "+s.Region, m.count(ids.ManagedAliasesOf(s)))
		m.add(limits.KeyStores, s, "region "+s.Region, m.count(ids.KeyStoresOf(s)))
	}
}

func (m meter) approvals() {
	m.View.State().Ascend(fsm.KindApproval, "", func(id fsm.ID, _ fsm.Record) bool {
		if a, _ := m.View.Approval(fsm.Ref{Kind: fsm.KindApproval, ID: id}, m.Now); a != nil && !a.IsHeld() {
			m.add(limits.CallerApprovals, kms.Scope{Account: a.Account}, "caller "+a.Requester,
				m.count(m.View.IDs().ApprovalsOf(a.Account, a.Caller)[0]))
		}
		return true
	})
}

func (m meter) credentials(s kms.Scope) {
	for _, i := range m.View.PrincipalIdentities(s.Account, "", math.MaxInt) {
		if i.Type != kms.TypeRole {
			m.add(limits.AccessKeys, s, "user "+cmp.Or(i.Name, "root"), int64(len(m.View.Credentials(s.Account, i.ID))))
		} else if i.Logins != nil {
			m.logins(limits.RoleTokens, fsm.KindStoredToken, s, i)
			m.logins(limits.RoleSecretIDs, fsm.KindSecretID, s, i)
		}
	}
	m.logins(limits.AccountTokens, fsm.KindStoredToken, s, nil)
	m.logins(limits.UnreservedTokens, fsm.KindStoredToken, s, nil)
	m.logins(limits.AccountSecretIDs, fsm.KindSecretID, s, nil)
}

// logins measures a role, or the account if role is nil. Finding the ended records is costly, so they are subtracted
// only if they could cause a warning.
func (m meter) logins(l *limits.Limit, kind fsm.Kind, s kms.Scope, role *catalog.Identity) {
	scope, holder := m.View.IDs().LoginsOf(kind, s.Account, "")[1], ""
	if role != nil {
		scope, holder = m.View.IDs().LoginsOf(kind, s.Account, role.ID)[0], "role "+role.Name
	}
	used := m.count(scope)
	if l.Use(int(used)).Warns() {
		for range iam.EndedLogins(m.View, kind, s.Account, scope, m.Now) {
			used--
		}
	}
	m.add(l, s, holder, used)
}

// revocations measures the lists of revoked sessions. A list does not name its account, which has to be searched for.
func (m meter) revocations(accounts []*catalog.Account) {
	const shortList = 1024 // bytes; a shorter list is less than half full for any holder
	var where fsm.Ref
	fullest := limits.Use{Limit: limits.Revocations}
	m.View.State().Ascend(fsm.KindRevocations, "", func(id fsm.ID, record fsm.Record) bool {
		if ref := (fsm.Ref{Kind: fsm.KindRevocations, ID: id}); len(record.Body) >= shortList {
			list, _ := m.View.Revoked(ref) // An unreadable list ends all its sessions, so none needs room.
			held, most := list.Unexpired(m.Now).Fullest()
			if float64(held)/float64(most) > fullest.Ratio() {
				fullest.Used, fullest.Max, where = int64(held), int64(most), ref
			}
		}
		return true
	})
	for i := 0; i < 256*len(accounts) && fullest.Warns() && fullest.Scope.Account == ""; i++ {
		if id := accounts[i/256].ID; m.View.IDs().Revocations(id, uint8(i)) == where {
			fullest.Scope.Account = id
		}
	}
	m.fullest[limits.Revocations] = fullest
}

func (m meter) cluster() {
	m.add(limits.AuthMounts, kms.Scope{}, "", m.count(m.View.IDs().AuthMounts()))
	m.add(limits.Members, kms.Scope{}, "", int64(m.Members))
	if c, err := m.View.SealConfig(); err == nil { // Otherwise the node's health says seal_config.
		m.add(limits.UnsealKeys, kms.Scope{}, "", int64(len(c.Wrappers)))
		m.add(limits.KeyringTerms, kms.Scope{}, "", int64(c.Terms()))
	}
}

// dropsOldVersions reports whether writes of a secret make their own room.
func (m meter) dropsOldVersions(u limits.Use) bool {
	name := strings.TrimPrefix(u.Holder, "secret ")
	mount, err := m.View.MountOf(u.Scope, name[:max(0, strings.LastIndexByte(name, '/'))])
	return err == nil && retention.Of(0, mount) > 0
}
