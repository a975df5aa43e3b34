package iam

import (
	"cmp"
	"slices"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/auth/oidc"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

func authMountHandlers(all map[*kms.Operation]*gate.Handler) {
	all[kms.OpPutAuthMount] = gate.Write(checkAuthMount, putAuthMount,
		gate.Replay(replayedAuthMount, authMountAnswer), gate.AuditResponse(authMountAudit))
	all[kms.OpListAuthMounts] = gate.Read(nil, listAuthMounts)
	all[kms.OpDeleteAuthMount] = gate.Write(nil, deleteAuthMount, gate.Replay(replayedAuthMount, gate.EmptyResponse))
}

func checkAuthMount(r *gate.Request, q *kms.PutAuthMountRequest) error {
	if q.Issuer != "" && !oidc.IsName(q.Issuer) {
		if err := checkOIDC(r, &kms.Provider{URL: q.Issuer}); err != nil {
			return err
		}
	}
	if q.DefaultRole == "" {
		return nil
	}
	return role.nameShape.CheckText("defaultRole", q.RolePrefix+q.DefaultRole)
}

func putAuthMount(r *gate.Request, q *kms.PutAuthMountRequest) (*gate.Change, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	m := &kms.AuthMount{Schema: 1, Path: q.Path, Account: cmp.Or(q.AccountID, r.Scope.Account), Issuer: q.Issuer,
		RolePrefix: q.RolePrefix, DefaultRole: q.DefaultRole}
	if _, err := r.View.Account(m.Account); err != nil {
		return nil, gate.NotFound(err, "The account %s does not exist.", m.Account)
	}
	ref, scope := r.View.IDs().AuthMount(m.Path), r.View.IDs().AuthMounts()
	c := &gate.Change{Event: "auth_mount.put", Answer: authMountAnswer(r, m)}
	if !r.View.Has(ref) {
		if err := r.RequireBelow(scope, limits.AuthMounts, "The cluster"); err != nil {
			return nil, err
		}
	}
	return c, c.Put(r, ref, m, scope)
}

func authMountEntry(m *kms.AuthMount) kms.AuthMountEntry {
	return kms.AuthMountEntry{Path: m.Path, AccountID: m.Account, Issuer: m.Issuer, RolePrefix: m.RolePrefix,
		DefaultRole: m.DefaultRole}
}

// authMountAnswer describes m, and warns of an issuer or a role that is misspelled or not created yet. It looks only
// into the caller's own account, because an operator has no right to read the identities of another.
func authMountAnswer(r *gate.Request, m *kms.AuthMount) *kms.AuthMountAnswer {
	a := &kms.AuthMountAnswer{AuthMount: authMountEntry(m)}
	if m.Account != r.Scope.Account {
		return a
	}
	p, err := r.View.Provider(m.Account, kms.ProviderOIDC, issuerName(m.Issuer))
	if m.Issuer != "" && (err != nil || p.URL != m.Issuer) {
		a.Warnings = append(a.Warnings,
			"No provider has this issuer yet. Create one with 'lockstep oidc-provider create'.")
	}
	name := m.RolePrefix + m.DefaultRole
	if _, err := r.View.Identity(m.Account, kms.IdentityKey(kms.TypeRole, name)); m.DefaultRole != "" && err != nil {
		a.Warnings = append(a.Warnings, "There is no role "+name+" yet. Create it with 'lockstep role create'.")
	}
	return a
}

func authMountAudit(_ *gate.Request, a *kms.AuthMountAnswer) []audit.Pair {
	return audit.Texts("accountId", a.AuthMount.AccountID)
}

func replayedAuthMount(r *gate.Request, rs *gate.Records) (*kms.AuthMount, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	return gate.Record[kms.AuthMount](rs, fsm.KindAuthMount)
}

func deleteAuthMount(r *gate.Request, q *kms.AuthMountRequest) (*gate.Change, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	ref := r.View.IDs().AuthMount(q.Path)
	if !r.View.Has(ref) {
		return nil, kms.Errorf(kms.CodeNotFound, "There is no auth mount %s.", q.Path)
	}
	c := &gate.Change{Event: "auth_mount.deleted", Answer: &kms.Empty{}}
	return c, c.Delete(r, ref, &kms.AuthMount{Schema: 1, Path: q.Path})
}

func listAuthMounts(r *gate.Request, _ *kms.Empty) (any, error) {
	err := r.AllowOperation()
	if err != nil {
		return nil, err
	}
	all := []kms.AuthMountEntry{}
	r.View.State().Ascend(fsm.KindAuthMount, "", func(id fsm.ID, _ fsm.Record) bool {
		var body any
		if body, err = r.View.Open(fsm.Ref{Kind: fsm.KindAuthMount, ID: id}); err == nil {
			all = append(all, authMountEntry(body.(*kms.AuthMount)))
		}
		return err == nil
	})
	if err != nil {
		return nil, err
	}
	slices.SortFunc(all, func(a, b kms.AuthMountEntry) int { return cmp.Compare(a.Path, b.Path) })
	return &kms.ListAuthMountsAnswer{AuthMounts: all}, nil
}
