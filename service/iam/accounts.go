package iam

import (
	"crypto/rand"
	"fmt"
	"math/big"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/paging"
)

func accountHandlers(all map[*kms.Operation]*gate.Handler) {
	all[kms.OpGetCallerIdentity] = gate.Read(nil, callerIdentity)
	all[kms.OpCreateAccount] = gate.Write(nil, createAccount, replayCreateAccount,
		gate.AuditResponse(createAccountAudit))
	all[kms.OpListAccounts] = gate.Read(nil, listAccounts)
	for _, op := range []*kms.Operation{kms.OpDisableAccount, kms.OpSuspendAccount, kms.OpResumeAccount} {
		all[op] = gate.Write(nil, setAccountState, replayAccount, gate.AuditResponse(accountAudit))
	}
}

func callerIdentity(r *gate.Request, _ *kms.Empty) (any, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	return &kms.CallerIdentityAnswer{Account: r.Principal.Account, ARN: r.Principal.ARN, UserID: r.Principal.UserID,
		Region: r.Scope.Region}, nil
}

func createAccountAudit(_ *gate.Request, a *kms.CreateAccountAnswer) []audit.Pair {
	return audit.Texts("accountId", a.Account.AccountID, "accessKeyId", a.AccessKeyID)
}

func accountAudit(_ *gate.Request, a *kms.AccountAnswer) []audit.Pair {
	return audit.Texts("accountId", a.Account.AccountID)
}

func accountEntry(a *kms.Account) kms.AccountEntry {
	return kms.AccountEntry{AccountID: a.ID, Name: a.Name, Operator: a.Operator, Disabled: a.Stopped(),
		Suspended: a.Stopped(), CreatedAt: kms.Time(a.Created)}
}

// accountRecords holds the records of a new account: the account, its root and the root's first access key.
type accountRecords struct {
	account    kms.Account
	identity   kms.Identity
	credential kms.Credential
}

// newAccount builds the records of a new account. The caller must wipe the credential's secret.
func newAccount(id, name string, operator bool, stamp int64) (*accountRecords, error) {
	accessKeyID, sec, err := auth.NewAccessKey(rand.Reader)
	if err != nil {
		return nil, err
	}
	return &accountRecords{
		account:  kms.Account{Schema: 1, ID: id, Name: name, Operator: operator, Created: stamp},
		identity: kms.Identity{Schema: 1, Account: id, ID: id, Type: kms.TypeRoot, Created: stamp},
		credential: kms.Credential{Schema: 1, AccessKeyID: accessKeyID, Account: id, Identity: id,
			Secret: kms.Sensitive(sec), Created: stamp},
	}, nil
}

// write passes each of the three records to put.
func (a *accountRecords) write(ids catalog.IDs, put func(ref fsm.Ref, body any) error) error {
	if err := put(ids.Account(a.account.ID), &a.account); err != nil {
		return err
	}
	if err := put(ids.Identity(a.identity.Account, a.identity.ID), &a.identity); err != nil {
		return err
	}
	return put(ids.Credential(a.credential.AccessKeyID), &a.credential)
}

func createAccount(r *gate.Request, q *kms.CreateAccountRequest) (*gate.Change, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	id := q.AccountID
	if id == "" {
		n, err := rand.Int(rand.Reader, big.NewInt(1_000_000_000_000))
		if err != nil {
			return nil, err
		}
		id = fmt.Sprintf("%012d", n)
	}
	ids := r.View.IDs()
	c := &gate.Change{Event: "account.created"}
	_, err := r.View.Account(id)
	if err := gate.RequireAbsent(err, "The account %s already exists.", id); err != nil {
		return nil, err
	}
	a, err := newAccount(id, q.Name, false, r.LogNow())
	if err != nil {
		return nil, err
	}
	a.credential.CreatedBy = creatorOf(r)
	if err := a.write(ids, func(ref fsm.Ref, body any) error { return c.Put(r, ref, body) }); err != nil {
		return nil, err
	}
	c.Answer = accountAnswer(r, &a.account, &a.credential)
	return c, nil
}

// accountAnswer returns the response to CreateAccount, which includes the root's secret access key.
func accountAnswer(r *gate.Request, a *kms.Account, c *kms.Credential) *kms.CreateAccountAnswer {
	if !r.HasResource() {
		noteAccountResource(r, a.ID)
	}
	return &kms.CreateAccountAnswer{Account: accountEntry(a), AccessKeyID: c.AccessKeyID, SecretAccessKey: kms.SensitiveString(c.Secret)}
}

func noteAccountResource(r *gate.Request, id string) { r.NoteResource(r.RootARN(id), gate.TypeAccount) }

func replayCreateAccount(r *gate.Request, rs *gate.Records) (any, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	a, err := gate.Record[kms.Account](rs, fsm.KindAccount)
	if err != nil {
		return nil, err
	}
	c, err := replayedCredential(r, rs)
	if err != nil {
		return nil, err
	}
	return accountAnswer(r, a, c), nil
}

// setAccountState suspends or resumes an account. DisableAccount is another name for SuspendAccount.
func setAccountState(r *gate.Request, q *kms.AccountRequest) (*gate.Change, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	old, err := r.View.Account(q.AccountID)
	if err != nil {
		return nil, gate.NotFound(err, "The account %s does not exist.", q.AccountID)
	}
	noteAccountResource(r, old.ID)
	if old.Operator {
		return nil, kms.Errorf(kms.CodeInvalidState, "The operator account cannot be suspended.")
	}

	a := old.Account
	switch {
	case r.Op == kms.OpResumeAccount:
		a.Disabled = false
		a.Suspended = false
	case a.Stopped(): // A merge recognizes a repeated suspension by an unchanged record.
	default:
		a.Suspended = true
	}

	c := &gate.Change{Event: "account.updated", Answer: &kms.AccountAnswer{Account: accountEntry(&a)}}
	return c, c.Put(r, fsm.Ref{Kind: fsm.KindAccount, ID: old.Record}, &a)
}

func replayAccount(r *gate.Request, rs *gate.Records) (any, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	a, err := gate.Record[kms.Account](rs, fsm.KindAccount)
	if err != nil {
		return nil, err
	}
	noteAccountResource(r, a.ID)
	return &kms.AccountAnswer{Account: accountEntry(a)}, nil
}

func listAccounts(r *gate.Request, q *kms.ListRequest) (any, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	p, err := paging.Of(r, q.Marker, q.Limit, 100)
	if err != nil {
		return nil, err
	}
	shown, next := paging.Cut(p, r.View.Accounts(p.After, p.ReadLimit), func(a *catalog.Account) string { return a.ID })
	return &kms.ListAccountsAnswer{NextMarker: next,
		Accounts: paging.Each(shown, func(a *catalog.Account) kms.AccountEntry { return accountEntry(&a.Account) })}, nil
}
