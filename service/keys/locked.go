package keys

import (
	"encoding/hex"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// One page of ListLockedKeys costs at most lockedEffort, in units of a key with the default policy, and a little more
// for its last key.
const (
	lockedEffort   = 200_000
	decisionEffort = 4   // of one decision
	bytesPerEffort = 16  // of a policy that is compiled
	workPerEffort  = 100 // of a decision, in policy.Work
	lockedPage     = 1000
	maxManagers    = 1000 // identities of an account that are tried
)

// chosenKeys are the condition keys whose values depend on who asks from where, or that the account's root can arrange.
var chosenKeys = []string{"aws:sourceip", "aws:securetransport", "aws:useragent", "aws:principaltag", "aws:userid",
	"aws:tokenissuetime", "aws:federatedprovider", "kms:bypasspolicylockoutsafetycheck"}

// endOfTime is later than the dates in policies, except for those that stand for never.
var endOfTime = auth.FoldKeys(map[string][]string{
	"aws:CurrentTime": {"2999-01-01T00:00:00Z"}, "aws:EpochTime": {"32472144000"}})

// allowAll stands for the identity policies of everybody: the root of an account can always change those.
var allowAll = sync.OnceValue(func() *policy.Document {
	d, _ := policy.Parse(policy.IdentityPolicy,
		`{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"*","Resource":"*"}]}`)
	return d
})

// lockSearch is one page of the search for keys whose policy nobody can change.
type lockSearch struct {
	r        *gate.Request
	effort   int
	compiled map[string]*policy.Document // by text; the catalog would keep what it compiles, for idle keys too
	managers []*auth.Principal           // of the account that is being searched, its root first
	found    []kms.LockedKey
}

func listLockedKeys(r *gate.Request, q *kms.ListLockedKeysRequest) (any, error) {
	if err := r.AllowAll(); err != nil {
		return nil, err
	}
	from, after, err := parseLockedMarker(q.Marker)
	if err != nil {
		return nil, err
	}
	s := &lockSearch{r: r, compiled: map[string]*policy.Document{}, found: []kms.LockedKey{}}
	regions := slices.Sorted(maps.Keys(r.View.KeyRegions()))
	v := r.View
	for page := v.Accounts("", lockedPage); len(page) > 0; page = v.Accounts(page[len(page)-1].ID, lockedPage) {
		for _, account := range page {
			s.managers = nil
			for _, region := range regions {
				at := kms.Scope{Account: account.ID, Region: region}
				if account.Disabled || at.Account < from.Account || at.Account == from.Account && region < from.Region {
					continue
				}
				if at != from {
					after = [16]byte{}
				}
				if last := s.search(at, after); last != nil {
					marker := at.Account + "/" + region + "/" + hex.EncodeToString(last.Raw[:])
					return &kms.ListLockedKeysAnswer{Keys: s.found, NextMarker: marker}, nil
				}
			}
		}
	}
	return &kms.ListLockedKeysAnswer{Keys: s.found}, nil
}

func parseLockedMarker(marker string) (s kms.Scope, after [16]byte, err error) {
	if marker == "" {
		return s, after, nil
	}
	if parts := strings.Split(marker, "/"); len(parts) == 3 {
		if raw, err := hex.DecodeString(parts[2]); err == nil && len(raw) == len(after) {
			return kms.Scope{Account: parts[0], Region: parts[1]}, [16]byte(raw), nil
		}
	}
	return s, after, kms.Errorf(kms.CodeInvalidMarker, "The marker is not one of this listing.")
}

// search looks at the keys of a scope after one. If the page is full before their end, it returns the last one.
func (s *lockSearch) search(at kms.Scope, after [16]byte) *catalog.Key {
	v := s.r.View
	for page := v.Keys(at, after, lockedPage); len(page) > 0; page = v.Keys(at, page[len(page)-1].Raw, lockedPage) {
		for _, k := range page {
			if lock := s.lockOf(k); lock != "" {
				s.found = append(s.found, kms.LockedKey{ARN: k.ARN, Lock: lock, KeyState: k.StateAt(s.r.LogNow()),
					DeletionDate: deletionDate(s.r, &k.Key)})
			}
			if s.effort++; s.effort >= lockedEffort || len(s.found) == lockedPage {
				return k
			}
		}
	}
	return nil
}

// lockOf returns "" for a key whose policy somebody can change, now and later.
func (s *lockSearch) lockOf(k *catalog.Key) kms.Lock {
	if k.DefaultPolicy || k.Managed != "" || k.Destroying || k.Policy.Document == nil {
		return ""
	}
	d := s.compile(k.Policy.Document.Text)
	if d == nil {
		return kms.LockNow
	}
	put := kms.OpPutKeyPolicy
	sure := s.anybodyMay(put, k, d, nil)
	if sure && s.anybodyMay(put, k, d, endOfTime) {
		return ""
	}
	free := slices.Clone(chosenKeys)
	isFree := func(name string) bool { return slices.Contains(free, name) }
	if s.anybodyMay(kms.OpTagResource, k, d.Assuming(isFree), nil) {
		free = append(free, "aws:resourcetag")
	}
	if s.anybodyMay(kms.OpCreateAlias, k, d.Assuming(isFree), nil) {
		free = append(free, "kms:resourcealiases")
	}
	atBest := d.Assuming(isFree)
	switch {
	case !sure && len(s.managers) >= maxManagers: // The one who may can be among those that were not tried.
		return kms.LockConditional
	case !s.anybodyMay(put, k, atBest, nil):
		return kms.LockNow
	case !s.anybodyMay(put, k, atBest, endOfTime):
		return kms.LockLater
	}
	return kms.LockConditional
}

func (s *lockSearch) compile(text string) *policy.Document {
	d, ok := s.compiled[text]
	if !ok {
		d, _ = policy.Parse(policy.KeyPolicy, text)
		s.compiled[text] = d
		s.effort += len(text) / bytesPerEffort
	}
	return d
}

// anybodyMay reports whether a policy lets some identity of the key's account do an operation, from the caller's
// address. Other accounts cannot manage a key. given replaces the values of condition keys.
func (s *lockSearch) anybodyMay(op *kms.Operation, k *catalog.Key, d *policy.Document, given map[string][]string) bool {
	may := func(p *auth.Principal) bool {
		work := policy.Work(policy.MaxWork)
		facts := &gate.Facts{Request: s.r, Op: op, Message: op.NewRequest(), Action: op.Action, Key: k,
			Owner: k.Scope.Account, Region: k.Scope.Region, Given: given}
		decision := auth.Decide(&auth.Query{Principal: p, Operation: op, Resource: k.ARN,
			ResourceAccount: k.Scope.Account, Key: true, Policy: d, Context: facts, Work: &work})
		s.effort += decisionEffort + int(policy.MaxWork-work)/workPerEffort
		return decision.Allow()
	}
	if s.managers == nil {
		for _, who := range s.r.View.Everybody(k.Scope.Account, "", maxManagers) {
			if p := s.manager(who); p != nil {
				s.managers = append(s.managers, p)
			}
		}
		s.effort += decisionEffort * len(s.managers)
	}
	return len(s.managers) > 0 && may(s.managers[0]) ||
		slices.ContainsFunc(s.named(k.Scope.Account, d), may) || slices.ContainsFunc(s.managers, may)
}

// named returns the users, roles and sessions of an account that a policy names and that exist.
func (s *lockSearch) named(account string, d *policy.Document) (all []*auth.Principal) {
	for _, arn := range d.Principals() {
		_, resource, _ := strings.Cut(arn, "::"+account+":")
		path := strings.Split(resource, "/")
		kind, name := kms.TypeRole, path[len(path)-1]
		switch {
		case len(path) < 2:
			continue
		case path[0] == "user":
			kind = kms.TypeUser
		case path[0] == "assumed-role":
			name = path[1]
		}
		who, err := s.r.View.Identity(account, kms.IdentityKey(kind, name))
		if err != nil {
			continue
		}
		if p := s.manager(who); p != nil {
			if path[0] == "assumed-role" { // Whoever assumes a role chooses the name of the session.
				p.ARN = arn
			}
			all = append(all, p)
		}
	}
	return all
}

// manager returns an identity as a principal that only the key policy limits.
func (s *lockSearch) manager(who *catalog.Identity) *auth.Principal {
	p := s.r.View.PrincipalOf(who)
	if p == nil {
		return nil
	}
	free := &auth.Principal{Account: p.Account, ARN: p.ARN, UserID: p.UserID, Type: p.Type, Name: p.Name, Role: p.Role,
		Tags: p.Tags, Session: p.Session, Identity: []auth.Policy{{Document: allowAll()}}}
	free.Complete(nil)
	return free
}
