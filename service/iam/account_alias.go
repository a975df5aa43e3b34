package iam

import (
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// accountAliasHandlers registers the account alias operations. An alias is only a label for the account's own users and
// tools. Aliases need not be unique in the cluster, so no error reveals that another account has the same alias.
func accountAliasHandlers(all map[*kms.Operation]*gate.Handler) {
	all[kms.OpCreateAccountAlias] = gate.Write(nil, createAccountAlias, replayAccountAlias)
	all[kms.OpListAccountAliases] = gate.Read(nil, listAccountAliases)
	all[kms.OpDeleteAccountAlias] = gate.Write(nil, deleteAccountAlias, replayAccountAlias)
}

// callersAccount authorizes the operation and returns the caller's account.
func callersAccount(r *gate.Request) (*catalog.Account, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	return r.View.Account(r.Scope.Account)
}

// createAccountAlias replaces any existing alias. As at AWS, an account has at most one alias.
func createAccountAlias(r *gate.Request, q *kms.AccountAliasRequest) (*gate.Change, error) {
	a, err := callersAccount(r)
	if err != nil {
		return nil, err
	}
	if a.Alias == q.AccountAlias {
		return nil, kms.Errorf(kms.CodeAlreadyExists, "The account alias %s already exists.", q.AccountAlias)
	}
	return setAccountAlias(r, a, q.AccountAlias, "account.alias_created")
}

func deleteAccountAlias(r *gate.Request, q *kms.DeleteAccountAliasRequest) (*gate.Change, error) {
	a, err := callersAccount(r)
	if err != nil {
		return nil, err
	}
	if a.Alias != q.AccountAlias {
		return nil, kms.Errorf(kms.CodeNotFound, "The account alias %s does not exist.", q.AccountAlias)
	}
	return setAccountAlias(r, a, "", "account.alias_deleted")
}

func setAccountAlias(r *gate.Request, old *catalog.Account, alias, event string) (*gate.Change, error) {
	a := old.Account
	a.Alias = alias
	c := &gate.Change{Event: event, Answer: &kms.Empty{}}
	return c, c.Put(r, fsm.Ref{Kind: fsm.KindAccount, ID: old.Record}, &a)
}

func replayAccountAlias(r *gate.Request, _ *gate.Records) (any, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	return &kms.Empty{}, nil
}

func listAccountAliases(r *gate.Request, _ *kms.Empty) (any, error) {
	a, err := callersAccount(r)
	if err != nil {
		return nil, err
	}
	answer := &kms.ListAccountAliasesAnswer{AccountAliases: []string{}}
	if a.Alias != "" {
		answer.AccountAliases = append(answer.AccountAliases, a.Alias)
	}
	return answer, nil
}
