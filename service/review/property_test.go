package review_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/testutil/effort"
	"github.com/lockstep-kms/lockstep/kms"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

// No caller whose request succeeds is missing from a review, nor is any identity in its chain of roles. No "yes" is
// refused. Each subtest is named after its seed.
func TestReviewsAreTrue(t *testing.T) {
	counts, seeds := map[string]int{}, effort.Pick(30, 600)
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			c := &comparison{account: newAccount(t, uint64(seed)), counts: counts,
				listings: map[string][]kms.ResourceAccess{}, own: map[*caller][]kms.ResourceAccess{}}
			c.addSessions()
			c.list()
			for _, p := range c.probes {
				c.compare(p)
			}
			counts["accounts"]++
		})
	}
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		t.Logf("%8d %s", counts[name], name)
	}
	doubts := counts["rows: conditional"]
	t.Logf("%.1f%% of the rows are conditional", 100*float64(doubts)/float64(doubts+counts["rows: yes"]))
	for _, name := range []string{"allowed: key", "allowed: secret", "allowed: kmip-scope", "allowed: another account",
		"allowed: 3 roles", "yes: 0 roles", "yes: 2 roles"} {
		if counts["accounts"] == seeds && counts[name] == 0 {
			t.Errorf("no case of %q", name)
		}
	}
}

type comparison struct {
	*account
	counts   map[string]int
	listings map[string][]kms.ResourceAccess // by ARN
	own      map[*caller][]kms.ResourceAccess
}

func isForeign(arn string) bool { return strings.Contains(arn, st.BobID) }

func (c *comparison) list() {
	for _, who := range c.callers {
		if isForeign(who.arn()) {
			continue
		}
		if _, done := c.listings[who.arn()]; !done {
			c.listings[who.arn()] = listAccess(c.t, c.root,
				kms.ListAccessRequest{PrincipalARN: who.arn(), Limit: 3 + c.IntN(20)})
		}
		if who.credentials.KMIP == nil && c.oneIn(3) {
			c.own[who] = listAccess(c.t, c.as(who, ""), kms.ListAccessRequest{})
		}
	}
}

// claim is a row of either kind of review.
type claim struct {
	access  kms.Access
	through []string
}

func claimsOf(rows []kms.PrincipalAccess, arn string) (all []claim) {
	for _, r := range rows {
		if r.Principal == arn || isForeign(arn) && (r.Principal == "*" || r.Principal == st.BobRoot) {
			all = append(all, claim{r.Access, r.Through})
		}
	}
	return all
}

func claimsOn(rows []kms.ResourceAccess, p probe) (all []claim) {
	for _, r := range rows {
		prefix, open := strings.CutSuffix(r.Resource, "*")
		if r.Type == "folder" {
			r.Type, open = "secret", true
		}
		if r.Type == p.kind && slices.Contains(r.Actions, p.op.Action) &&
			(r.Resource == p.names[0] || open && strings.HasPrefix(p.names[0], prefix)) {
			all = append(all, claim{r.Access, r.Through})
		}
	}
	return all
}

func (c *comparison) compare(p probe) {
	var reviews [][]kms.PrincipalAccess
	for _, name := range p.names {
		reviews = append(reviews, whoCan(c.t, c.root, p.op, name, 4+c.IntN(20)).Principals)
	}
	for _, row := range reviews[0] {
		if c.counts["rows: "+string(row.Access)]++; (row.Access == kms.AccessYes) != (row.Condition == "") {
			c.t.Errorf("the condition does not fit the access: %+v", row)
		}
	}
	for _, who := range c.callers {
		// A certificate works only for KMIP, and only keys can be named from another account.
		if (who.credentials.KMIP != nil) != (p.op == kms.OpGetObject) || isForeign(who.arn()) && p.kind != "key" {
			continue
		}
		r := &trial{comparison: c, probe: p, who: who}
		r.allowed, r.refused = c.try(who, p, 4)
		for at, arn := range who.chain {
			last := at == len(who.chain)-1
			for i, rows := range reviews {
				r.check("WhoCan of "+p.names[i]+" for "+arn, claimsOf(rows, arn), last, last && !who.limited)
			}
			if !isForeign(arn) {
				r.check("ListAccess of "+arn, claimsOn(c.listings[arn], p), last, last && !who.limited)
			}
		}
		if rows, ok := c.own[who]; ok {
			r.check("its own ListAccess", claimsOn(rows, p), true, true)
		}
	}
}

// try sends random requests, and describes one that was allowed and one that was refused.
func (c *comparison) try(who *caller, p probe, requests int) (allowed, refused string) {
	for range requests {
		message, path := p.request()
		_, err := c.as(who, path)(p.op, message)
		if c.counts["requests"]++; err != nil {
			if p.op != kms.OpGetObject || kms.CodeOf(err) != kms.CodeNotFound { // of another scope
				st.Want(c.t, p.op.Name, err, kms.CodeAccessDenied)
			}
			refused = "path " + path + ": " + err.Error()
			continue
		}
		allowed = "path " + path
		c.counts["allowed: "+p.kind]++
		c.counts[fmt.Sprint("allowed: ", len(who.chain)-1, " roles")]++
		if isForeign(who.chain[0]) {
			c.counts["allowed: another account"]++
		}
	}
	return allowed, refused
}

// trial is the result of one caller's requests.
type trial struct {
	*comparison
	probe
	who              *caller
	allowed, refused string
	followed         [][]string
}

// check compares a review with the requests. It is direct if it is about the caller's own identity, and binding if a
// "yes" must hold for the caller.
func (r *trial) check(review string, claims []claim, direct, binding bool) {
	if r.allowed != "" && !slices.ContainsFunc(claims, func(c claim) bool { return !direct || len(c.through) == 0 }) {
		r.fail("%s has %v, but a request succeeded (%s)", review, claims, r.allowed)
	}
	for _, c := range claims {
		same := func(through []string) bool { return slices.Equal(through, c.through) }
		if !binding || c.access != kms.AccessYes || slices.ContainsFunc(r.followed, same) {
			continue
		}
		r.followed = append(r.followed, c.through)
		r.counts[fmt.Sprint("yes: ", len(c.through), " roles")]++
		if refused := r.follow(c.through); refused != "" {
			r.fail("%s says yes through %v, but a request was refused (%s)", review, c.through, refused)
		}
	}
}

func (r *trial) follow(roles []string) (refused string) {
	if len(roles) == 0 {
		return r.refused
	}
	who := r.who
	for _, role := range roles {
		if who = r.assume(who, role, true); who == nil {
			return "AssumeRole of " + role
		}
	}
	_, refused = r.try(who, r.probe, 2)
	return refused
}

func (r *trial) fail(format string, args ...any) {
	r.t.Fatalf("%s on %s by %v: %s\nsession: %+v\n%s", r.op.Name, r.names[0], r.who.chain, fmt.Sprintf(format, args...),
		r.who.session, strings.Join(r.written, "\n"))
}
