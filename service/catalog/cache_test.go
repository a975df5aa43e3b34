package catalog

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
)

// cacheLab has a user, a role and a secret, with every kind of record that they can depend on.
type cacheLab struct {
	*lab
	tokens []string
	// records write one record each, in its usual form or in one that changes a decision.
	records []func(unusual bool) fsm.Write
}

func either[T any](unusual bool, usual, other T) T {
	if unusual {
		return other
	}
	return usual
}

var cachedRole = kms.Identity{Account: peopleA, Type: kms.TypeRole, Name: "r", ID: "IDr"}

func newCacheLab(t *testing.T) *cacheLab {
	l := &cacheLab{lab: newLab(t)}
	t.Cleanup(l.close)
	l.unseal(l.Catalog)
	l.commit(fsm.Write{Kind: fsm.KindLevel, ID: fsm.LevelID(fsm.NewestLevel), Revision: 1, Body: []byte{0}})
	add := func(f func(bool) fsm.Write) { l.records = append(l.records, f) }
	add(func(u bool) fsm.Write {
		return l.write(l.ids.Account(peopleA), &kms.Account{Schema: 1, ID: peopleA, Disabled: u})
	})
	user := kms.Identity{Account: peopleA, Type: kms.TypeUser, Name: "u", ID: "IDu", Groups: []string{"g"},
		Boundary: policyARN(peopleA, "boundary")}
	for _, i := range []kms.Identity{user, cachedRole, {Account: peopleA, Type: kms.TypeGroup, Name: "g", ID: "IDg"}} {
		i.Attached = []string{policyARN(peopleA, i.Name)}
		add(func(u bool) fsm.Write {
			i.Inline = map[string]string{"p": either(u, allowsAll, deniesAll)}
			return l.writePerson(&i)
		})
		add(func(u bool) fsm.Write {
			return l.write(l.ids.Suspension(peopleA, "", i.Key()),
				&kms.Suspension{Schema: 1, Account: peopleA, Name: i.Key(), Since: either[int64](u, 0, 1)})
		})
	}
	for _, name := range []string{"u", "r", "g", "boundary", "session"} {
		add(func(u bool) fsm.Write { return l.writeManaged(peopleA, name, either(u, allowsAll, deniesAll)) })
	}
	add(func(bool) fsm.Write { return l.writeAccessKey("AKu", &user) })
	add(func(u bool) fsm.Write {
		return l.write(l.ids.Secret(scopeA, "kv/x"),
			&kms.Secret{Schema: 1, Scope: scopeA, Name: "kv/x", CASRequired: u})
	})
	for _, version := range []int{1, 2} {
		add(func(u bool) fsm.Write {
			return l.write(l.ids.SecretValue(scopeA, "kv/x", version),
				&kms.SecretValue{Schema: 1, Version: version, Ciphertext: fmt.Append(nil, version, u)})
		})
	}
	l.addSessions()
	for _, record := range l.records {
		if w := record(false); w.Kind != fsm.KindSuspension {
			l.commit(w)
		}
	}
	return l
}

func (l *cacheLab) addSessions() {
	limited, stored := sessionOf(&cachedRole), sessionOf(&cachedRole)
	limited.PolicyARNs = []string{policyARN(peopleA, "session")}
	stored.AccessKeyID = "ASIAstored"
	l.tokens = []string{string(stored.Store(false))}
	plain, _ := stored.Encode()
	l.records = append(l.records, func(u bool) fsm.Write {
		return l.write(l.ids.StoredToken(stored.AccessKeyID), &kms.StoredToken{Schema: 1, Session: plain,
			Expires: either(u, stored.Expires, stored.Expires-1), Epoch: fsm.FirstEpoch})
	})
	child := stored.Child()
	own := &auth.Session{Account: peopleA, OfKey: "AKu", Issued: testStamp, Expires: testStamp + 1}
	for n, s := range []*auth.Session{limited, child, own} {
		s.Schema, s.AccessKeyID, s.Secret = 1, fmt.Sprint("ASIA", n), []byte("s")
		l.tokens = append(l.tokens, l.seal(s))
		l.records = append(l.records, func(u bool) fsm.Write {
			list, _ := auth.Revoked{}.With(s)
			return l.write(l.ids.Revocations(peopleA, auth.RevocationList(s.AccessKeyID)),
				&kms.Revocations{Schema: 1, Entries: either(u, nil, list)})
		})
	}
}

func (l *cacheLab) seal(s *auth.Session) string {
	token, err := l.view().SealSession(s)
	if err != nil {
		l.t.Fatalf("%v", err)
	}
	return token
}

// answers describes everything that the caches can return.
func (l *cacheLab) answers(v *View) string {
	var b strings.Builder
	if c, ok := v.Credential("AKu"); ok {
		fmt.Fprintln(&b, "disabled", c.Disabled, "allowed", mayEncrypt(&c.Principal), describePrincipal(&c.Principal))
	}
	for n, token := range l.tokens {
		if s, ok := v.Session(token); ok {
			fmt.Fprintln(&b, "token", n, s.Expires)
			if p, ok := v.Assumed(s); ok {
				fmt.Fprintln(&b, "allowed", mayEncrypt(p), describePrincipal(p))
			}
		}
	}
	for _, scope := range []kms.Scope{scopeA, {Account: peopleA, Region: "x"}, {Account: "x", Region: scopeA.Region}} {
		s, err := v.Secret(scope, "kv/x")
		fmt.Fprintf(&b, "%+v %v\n", s, err)
		for version := range 3 {
			value, err := v.SecretValue(&kms.Secret{Scope: scope, Name: "kv/x"}, version)
			fmt.Fprintf(&b, "%s %v\n", value, err)
		}
	}
	return b.String()
}

// uncached returns a view of the same state with caches that keep nothing.
func uncached(v *View) *View {
	return &View{snapshot: &snapshot{session: &session{barrier: v.session.barrier, partition: v.session.partition},
		state: v.state, tenants: v.tenants, credentials: v.credentials, unreadable: v.unreadable}}
}

// Requests on older views run between those on the newest, as they do on a node.
func TestCachedEqualsUncached(t *testing.T) {
	t.Parallel()
	for seed := range uint64(15) {
		random := rand.New(rand.NewPCG(seed, 0))
		l := newCacheLab(t)
		views := []*View{l.view()}
		if all := l.answers(l.view()); strings.Count(all, "allowed true") != 5 || !strings.Contains(all, "Name:kv/x") {
			t.Fatalf("the fixture does not work:\n%s", all)
		}
		for step := range 200 {
			w := l.records[random.IntN(len(l.records))](random.IntN(6) == 0)
			switch random.IntN(12) {
			case 0, 1:
				w = deleted(w)
			case 2:
				w.Body[len(w.Body)-1] ^= 1
			}
			if _, live := l.FSM.View().Revision(w.Kind, w.ID); live || !w.Delete {
				l.commit(w)
			}
			views = append(views, l.view())
			for _, v := range []*View{l.view(), views[max(0, len(views)-1-random.IntN(4))]} {
				got, want := l.answers(v), l.answers(uncached(v))
				if got != want {
					t.Fatalf("seed %d, step %d, after %v: cached:\n%s\nuncached:\n%s", seed, step, w.Kind, got, want)
				}
			}
		}
	}
}

// A rejoin can bring the cluster's first suspension without a change of the identity.
func TestFirstSuspensionReachesACachedAccessKey(t *testing.T) {
	l := newCacheLab(t)
	l.view().Credential("AKu")
	l.commit(l.records[2](true))
	if c, _ := l.view().Credential("AKu"); !c.Disabled {
		t.Error("the access key still works")
	}
	change := l.view().Recording()
	change.Credential("AKu")
	if !slices.Contains(change.reads.records, l.ids.Suspension(peopleA, "", kms.IdentityKey(kms.TypeUser, "u"))) {
		t.Error("a change does not guard the suspension")
	}
}

func (c *cache[K, V]) size() (entries, bytes int) {
	c.deleteFunc(func(e *cacheEntry[V]) bool {
		entries, bytes = entries+1, bytes+e.bytes
		return false
	})
	return entries, bytes
}

func TestCacheKeepsWhatIsUsed(t *testing.T) {
	l := newCacheLab(t)
	used, _ := l.view().Session(l.tokens[0])
	l.view().Session(l.tokens[1])
	unrelated := fsm.ID("a")
	for slotOf(unrelated) == slotOf(l.ids.StoredToken(used.AccessKeyID).ID) {
		unrelated += "a"
	}
	for range 3 {
		l.stamp += sweepInterval
		for range 2 { // The second view follows the sweep.
			l.commit(fsm.Write{Kind: fsm.KindNode, ID: unrelated, Revision: l.index + 1, Body: []byte{0}})
			if s, _ := l.view().Session(l.tokens[0]); s != used {
				t.Fatal("an unrelated change dropped a session that is in use")
			}
		}
	}
	if entries, _ := l.view().session.caches.sessions.size(); entries != 1 {
		t.Errorf("%d sessions are cached, want only the one in use", entries)
	}
}

func TestCacheReleasesReplacedPolicies(t *testing.T) {
	l := newCacheLab(t)
	for range 2 * sweepAfterPolicyChanges {
		l.view().Assumed(sessionOf(&cachedRole))
		l.commit(l.writeManaged(peopleA, "r", allowsAll))
	}
	if entries, _ := l.view().session.caches.principals.size(); entries > sweepAfterPolicyChanges {
		t.Errorf("%d outdated principals are cached", entries)
	}
}

func TestCacheSizes(t *testing.T) {
	l := newCacheLab(t)
	c := &l.view().session.caches
	fill := func() (heap, estimate int) {
		for range 2000 {
			s := sessionOf(&cachedRole)
			s.Policy, s.Tags = allowsAll, map[string]string{"team": "blue"}
			s.Origin = &auth.Origin{Issuer: strings.Repeat("i", 2000), ID: strings.Repeat("s", 2000)}
			opened, _ := l.view().Session(l.seal(s))
			l.view().Assumed(opened)
		}
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		_, sessions := c.sessions.size()
		_, principals := c.principals.size()
		return int(stats.HeapAlloc), sessions + principals
	}
	before, estimate := fill()
	if after, _ := fill(); after-before > estimate {
		t.Errorf("entries of %d bytes are estimated at %d", after-before, estimate)
	}
	const limit = 10_000
	c.shardBytes.Store(limit)
	if _, estimate := fill(); estimate > 2*cacheShards*limit || estimate == 0 {
		t.Errorf("two caches hold %d bytes", estimate)
	}
}

func TestCloneOfASecretSharesNothing(t *testing.T) {
	s := &kms.Secret{Versions: make([]kms.SecretVersion, 1), Gaps: make([]kms.Gap, 1), Metadata: map[string]string{}}
	clone := reflect.ValueOf(*CloneSecret(s))
	for field, value := range reflect.ValueOf(*s).Fields() {
		if k := value.Kind(); (k == reflect.Slice || k == reflect.Map || k == reflect.Pointer) &&
			value.Pointer() == clone.FieldByIndex(field.Index).Pointer() {
			t.Errorf("%s is shared, or not set in this test", field.Name)
		}
	}
}
