package keys

import (
	"encoding/hex"
	"fmt"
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

// These constants limit the work for one page of ListLockedKeys. One unit of effort is the cost of examining a key that
// has the default policy. A page ends when its total effort reaches maxLockedEffort.
const (
	maxLockedEffort = 200_000
	decisionEffort  = 4    // cost of one policy decision
	bytesPerEffort  = 16   // bytes of compiled policy text per unit of effort
	workPerEffort   = 100  // policy.Work per unit of effort
	lockedPageSize  = 1000 // most keys in one page; also the batch size for reading accounts and keys
	maxCandidates   = 1000 // maximum number of an account's identities to try
)

// controllableConditions lists the condition keys whose values a caller or the account's root can influence, for
// example by calling from another address. A policy that depends on them does not lock a key for good.
var controllableConditions = []string{"aws:sourceip", "aws:securetransport", "aws:useragent", "aws:principaltag",
	"aws:userid",
	"aws:tokenissuetime", "aws:federatedprovider", "kms:bypasspolicylockoutsafetycheck"}

// endOfTime sets the condition keys for the current time to a date far in the future. Evaluating a policy with these
// values shows whether its permissions expire. A policy that names an even later date is taken to mean "never".
var endOfTime = auth.FoldKeys(map[string][]string{
	"aws:CurrentTime": {"2999-01-01T00:00:00Z"}, "aws:EpochTime": {"32472144000"}})

// allowAllPolicy returns an identity policy that allows everything. The search for locked keys uses it in place of each
// identity's real policies, because the account's root can always change those.
var allowAllPolicy = sync.OnceValue(func() *policy.Document {
	d, _ := policy.Parse(policy.IdentityPolicy,
		`{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"*","Resource":"*"}]}`)
	return d
})

// lockSearch holds the state of one page of the search for keys whose policy can no longer be changed. The search reads
// every stored policy, and so also finds their faults.
type lockSearch struct {
	r      *gate.Request
	view   *catalog.View
	effort int
	// compiled caches parsed policies by their text and bindings. The search does not use the catalog's cache, which
	// would keep the policies in memory afterwards, even for keys that nobody uses.
	compiled   map[string]*policy.Document
	candidates []*auth.Principal // identities of the account being searched, root first
	loaded     int               // the limit with which candidates were read
	answer     kms.ListLockedKeysAnswer
}

func newLockSearch(r *gate.Request, v *catalog.View) *lockSearch {
	return &lockSearch{r: r, view: v, compiled: map[string]*policy.Document{},
		answer: kms.ListLockedKeysAnswer{Keys: []kms.LockedKey{}, Faults: []kms.PolicyFault{}}}
}

// IsLocked reports whether nobody could change the policy of a key that is not stored yet.
func IsLocked(r *gate.Request, k *kms.Key, p *kms.Policy) bool {
	raw, _ := kms.KeyIDBytes(k.ID) // The catalog has checked the ID.
	key := &catalog.Key{Key: *k, ARN: kms.ARN(r.Partition, k.Scope, "key/"+k.ID), Raw: raw,
		Policy: catalog.Policy{Document: catalog.KeyDocument(p)}}
	return newLockSearch(r, r.View.Peek("a locked key is only reported")).lockOf(key) == kms.LockNow
}

func (s *lockSearch) isFull() bool {
	return s.effort >= maxLockedEffort || len(s.answer.Keys)+len(s.answer.Faults) >= lockedPageSize
}

// page returns what was found. The next page begins after the key with the given ID.
func (s *lockSearch) page(at kms.Scope, last [16]byte) *kms.ListLockedKeysAnswer {
	s.answer.NextMarker = at.Account + "/" + at.Region + "/" + hex.EncodeToString(last[:])
	return &s.answer
}

func listLockedKeys(r *gate.Request, q *kms.ListLockedKeysRequest) (any, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	from, after, err := parseLockedMarker(q.Marker)
	if err != nil {
		return nil, err
	}
	s := newLockSearch(r, r.View)
	if q.Marker == "" {
		if err := s.collectNotices(); err != nil {
			return nil, err
		}
	}
	regions := slices.Sorted(maps.Keys(r.View.KeyRegions()))
	v := r.View
	for page := v.Accounts("", lockedPageSize); len(page) > 0; page = v.Accounts(page[len(page)-1].ID, lockedPageSize) {
		for _, account := range page {
			s.loaded, s.candidates = 0, nil
			if account.ID > from.Account {
				s.searchIdentities(account.ID)
				if s.isFull() {
					return s.page(kms.Scope{Account: account.ID}, [16]byte{}), nil
				}
			}
			for _, region := range regions {
				at := kms.Scope{Account: account.ID, Region: region}
				if at.Account < from.Account || (at.Account == from.Account && region < from.Region) {
					continue
				}
				if at != from {
					after = [16]byte{}
				}
				if last := s.search(at, after); last != nil {
					return s.page(at, last.Raw), nil
				}
			}
		}
	}
	return &s.answer, nil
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
	return s, after, kms.Errorf(kms.CodeInvalidMarker, "The pagination marker was not returned by this list operation.")
}

// search examines the keys of one account and region, starting after the given key id. If the page fills up, it returns
// the last key that it examined. Otherwise it returns nil.
func (s *lockSearch) search(at kms.Scope, after [16]byte) *catalog.Key {
	v := s.view
	for page := v.Keys(at, after, lockedPageSize); len(page) > 0; page = v.Keys(at, page[len(page)-1].Raw,
		lockedPageSize) {
		for _, k := range page {
			if lock := s.lockOf(k); lock != "" {
				s.answer.Keys = append(s.answer.Keys, kms.LockedKey{ARN: k.ARN, Lock: lock,
					KeyState: k.StateAt(s.r.LogNow()), DeletionDate: deletionDate(s.r, &k.Key)})
			}
			if s.effort++; s.isFull() {
				return k
			}
		}
	}
	return nil
}

// lockOf classifies how a key is locked. It returns "" if some identity can change the key's policy both now and in the
// future.
func (s *lockSearch) lockOf(k *catalog.Key) kms.Lock {
	if k.DefaultPolicy || k.Managed != "" || k.Destroying || k.Policy.Document == nil {
		return ""
	}
	d := s.compile(k)
	if d == nil {
		return kms.LockNow
	}
	s.noteFaults(k.Scope.Account, k.ARN, "", d)

	put := kms.OpPutKeyPolicy
	sure := s.anybodyMay(put, k, d, nil)
	if sure && s.anybodyMay(put, k, d, endOfTime) {
		return ""
	}
	free := slices.Clone(controllableConditions)
	isFree := func(name string) bool { return slices.Contains(free, name) }
	if s.anybodyMay(kms.OpTagResource, k, d.Assuming(isFree), nil) {
		free = append(free, "aws:resourcetag")
	}
	if s.anybodyMay(kms.OpCreateAlias, k, d.Assuming(isFree), nil) {
		free = append(free, "kms:resourcealiases")
	}
	atBest := d.Assuming(isFree)
	switch {
	case !sure && len(s.candidates) >= maxCandidates:
		// An identity that was not tried might be allowed to change the policy.
		return kms.LockConditional
	case !s.anybodyMay(put, k, atBest, nil):
		return kms.LockNow
	case !s.anybodyMay(put, k, atBest, endOfTime):
		return kms.LockLater
	}
	return kms.LockConditional
}

func (s *lockSearch) compile(k *catalog.Key) *policy.Document {
	stored := k.Policy.Document
	name := fmt.Sprint(k.Scope.Account, stored.Bindings(), stored.Text)
	d, ok := s.compiled[name]
	if !ok {
		d = stored.Compile()
		s.compiled[name] = d
		s.effort += len(stored.Text) / bytesPerEffort
	}
	return d
}

// anybodyMay reports whether policy d lets any identity of the key's account perform op from the caller's address.
// Other accounts are not tried, because they cannot manage a key. The parameter given overrides the values of condition
// keys.
func (s *lockSearch) anybodyMay(op *kms.Operation, k *catalog.Key, d *policy.Document, given map[string][]string) bool {
	may := func(p *auth.Principal) bool {
		work := policy.Work(policy.MaxWork)
		facts := &gate.Facts{Request: s.r, Op: op, Message: op.NewRequest(), Action: op.Action, Key: k,
			Owner: k.Scope.Account, Region: k.Scope.Region, Overrides: given}
		decision := auth.Decide(&auth.Query{Principal: p, Operation: op, Resource: k.ARN,
			ResourceAccount: k.Scope.Account, Key: true, Policy: d, Context: facts, Work: &work})
		s.effort += decisionEffort + int(policy.MaxWork-work)/workPerEffort
		return decision.Allow()
	}
	// Most policies allow the root or an identity that they name, which saves building all the others.
	if slices.ContainsFunc(s.principals(k.Scope.Account, 1), may) ||
		slices.ContainsFunc(s.namedPrincipals(k.Scope.Account, d), may) {
		return true
	}
	return slices.ContainsFunc(s.principals(k.Scope.Account, maxCandidates), may)
}

// principals returns the first identities of the account that is being searched. The root is the first.
func (s *lockSearch) principals(account string, limit int) []*auth.Principal {
	if s.loaded < limit {
		s.loaded, s.candidates = limit, nil
		for _, who := range s.view.PrincipalIdentities(account, "", limit) {
			if p := s.unrestrictedPrincipal(who); p != nil {
				s.candidates = append(s.candidates, p)
			}
		}
		s.effort += decisionEffort * len(s.candidates)
	}
	return s.candidates[:min(limit, len(s.candidates))]
}

// namedPrincipals returns the existing users, roles and role sessions of an account that policy d names.
func (s *lockSearch) namedPrincipals(account string, d *policy.Document) (all []*auth.Principal) {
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
		who, err := s.view.Identity(account, kms.IdentityKey(kind, name))
		if err != nil {
			continue
		}
		if p := s.unrestrictedPrincipal(who); p != nil {
			if path[0] == "assumed-role" { // The caller that assumes a role chooses the session name.
				p.ARN = arn
			}
			all = append(all, p)
		}
	}
	return all
}

// unrestrictedPrincipal returns a principal for the given identity, with identity policies that allow everything. Only
// the key policy then limits what the principal may do. The result is nil for an identity that cannot make requests.
func (s *lockSearch) unrestrictedPrincipal(who *catalog.Identity) *auth.Principal {
	p := s.view.PrincipalOf(who)
	if p == nil {
		return nil
	}
	free := &auth.Principal{Account: p.Account, ARN: p.ARN, UserID: p.UserID, Type: p.Type, Name: p.Name, Role: p.Role,
		Tags: p.Tags, Holder: p.Holder, Session: p.Session, Identity: []auth.Policy{{Document: allowAllPolicy()}}}
	free.Complete(nil)
	return free
}
