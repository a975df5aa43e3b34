package callers

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/names"
	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

const (
	recent      = 10 * time.Minute
	maxGroups   = 50 // whose successes are looked up
	listTimeout = 3 * time.Second

	minFailures  = 6   // Fewer requests may be a person's mistakes.
	sampleSize   = 100 // successes that are read for a group
	minRelapses  = 10  // of those, how many a failure must follow to make it intermittent
	minThrottled = 50  // Clients retry throttled calls, so a few do no harm.
)

// List returns a reminder for each caller that worked within the last day and keeps failing, and sentences about what
// could not be checked. The status of the nodes is optional.
func List(r *names.Resolver, nodes []kms.NodeStatus) (findings []status.Finding, gaps []string, err error) {
	s := &searcher{Resolver: r, nodes: nodes, deadline: time.Now().Add(listTimeout)}
	now := s.now()
	failures := s.failures(query{}, now.Add(-recent))
	findings = s.usesOfDeletedKeys(failures, now)
	failures = slices.DeleteFunc(failures, func(f *record) bool {
		return f.caller() == "" || f.claim().Suspended || f.isRoutine()
	})

	groups := slices.DeleteFunc(groupsOf(failures), func(g *group) bool { return requests(g.failures) < minFailures })
	for _, g := range s.bound(groups) {
		s.judge(g, now)
		if g.keepsFailing() && !s.isIntended(g) {
			findings = append(findings, s.finding(g.caller, s.describe(g)))
		}
	}
	return findings, s.gaps, s.err
}

func (s *searcher) finding(caller, what string) status.Finding {
	_, _, err := s.Home()
	s.err = cmp.Or(s.err, err)
	name := s.short(caller)
	return status.CallerFails.With(kms.Printable(name), what, text.ShellWord(name))
}

// usesOfDeletedKeys finds the hosts that were still using an access key when it was deleted, and are refused since.
// Their refusals name nobody, so only the address and the client connect them to the key.
func (s *searcher) usesOfDeletedKeys(failures []*record, now time.Time) (findings []status.Finding) {
	refused := map[string][]*record{}
	for _, f := range failures {
		if f.caller() == "" && f.ErrorCode == kms.CodeUnauthenticated {
			refused[f.SourceIPAddress] = append(refused[f.SourceIPAddress], f)
		}
	}
	if len(refused) == 0 {
		return nil
	}

	deletions, _ := s.read(changes().named(kms.OpDeleteAccessKey.Name).between(now.Add(-day), time.Time{}), maxGroups)
	for _, deletion := range deletions {
		key := deletion.parameter("accessKeyId")
		last := s.latest(by(key).between(deletion.EventTime.Add(-recent), time.Time{}))
		if key == "" || last == nil {
			continue
		}
		since := slices.DeleteFunc(slices.Clone(refused[last.SourceIPAddress]), func(f *record) bool {
			return deletion.isAfter(f) || f.api() != last.api() || f.UserAgent != last.UserAgent
		})
		if requests(since) >= minFailures {
			findings = append(findings, s.finding(last.caller(), fmt.Sprintf("requests from %s fail with %s since its "+
				"access key %s was deleted at %s (unverified: they name nobody, but that key was in use there)",
				last.SourceIPAddress, kms.CodeUnauthenticated, key, stamp(deletion.EventTime))))
		}
	}
	return findings
}

func (s *searcher) bound(groups []*group) []*group {
	if len(groups) > maxGroups {
		s.lacks(fmt.Sprintf("Only %d of %d kinds of failed calls were examined: 'lockstep audit search --failed' "+
			"shows all.", maxGroups, len(groups)))
	}
	return groups[:min(len(groups), maxGroups)]
}

// group holds the failures of one caller, operation and subject, or the claims of one identity from one address.
type group struct {
	groupKey
	failures []*record // newest first

	// These are set by judge.
	success      *record // the latest comparable one within a day, or nil
	intermittent bool
}

type groupKey struct{ caller, operation, subject, claimSource string }

// groupsOf groups failures. A caller's few failures with each of several subjects form one group. Claims come last, so
// that strangers cannot displace the others.
func groupsOf(failures []*record) (groups []*group) {
	counts, subjects := map[groupKey]int{}, map[groupKey]int{}
	for _, f := range failures {
		counts[keyOf(f)]++
	}
	for key, n := range counts {
		if key.subject = ""; n < minFailures {
			subjects[key]++
		}
	}

	byKey := map[groupKey]*group{}
	for _, f := range failures {
		key := keyOf(f)
		wide := groupKey{caller: key.caller, operation: key.operation}
		if counts[key] < minFailures && subjects[wide] > 2 && !f.isClaim() && !f.mayBeProbe() {
			key = wide
		}
		if byKey[key] == nil {
			byKey[key] = &group{groupKey: key}
			groups = append(groups, byKey[key])
		}
		byKey[key].failures = append(byKey[key].failures, f)
	}

	slices.SortStableFunc(groups, func(a, b *group) int {
		return cmp.Or(min(len(a.claimSource), 1)-min(len(b.claimSource), 1), len(b.failures)-len(a.failures))
	})
	return groups
}

func keyOf(f *record) groupKey {
	if f.isClaim() {
		return groupKey{caller: f.caller(), claimSource: f.SourceIPAddress}
	}
	return groupKey{caller: f.caller(), operation: f.EventName, subject: f.subject()}
}

// requests counts a batch once.
func requests(records []*record) int {
	ids := map[string]bool{}
	for _, r := range records {
		ids[r.RequestID] = true
	}
	return len(ids)
}

// example returns the latest failure, but looks past the throttling that repeated failures cause.
func (g *group) example() *record {
	i := slices.IndexFunc(g.failures, func(f *record) bool { return f.ErrorCode != kms.CodeThrottled })
	if g.claimSource == "" {
		i = 0
	}
	return g.failures[max(i, 0)]
}

// sinceSuccess returns the failures that no success has followed.
func (g *group) sinceSuccess() []*record {
	return slices.DeleteFunc(slices.Clone(g.failures), func(f *record) bool {
		return g.success != nil && g.success.isAfter(f)
	})
}

func (g *group) keepsFailing() bool {
	return g.success != nil && (g.intermittent || requests(g.sinceSuccess()) >= minFailures)
}

// judge compares a group's failures with the successes of the day before a time.
func (s *searcher) judge(g *group, now time.Time) {
	day := query{}.succeeded().between(now.Add(-day), time.Time{})
	if g.claimSource != "" {
		g.success = s.lastSuccessOfClaim(g, day)
		return
	}

	successes, comparable := s.successes(g, day)
	g.success = first(successes)
	throttled := g.example().ErrorCode == kms.CodeThrottled
	if !throttled && (!comparable || g.subject != g.example().subject() || g.keepsFailing()) {
		return
	}

	relapses := map[int]bool{}
	for _, f := range g.failures {
		relapses[slices.IndexFunc(successes, f.isAfter)] = true
	}
	goesOn := now.Sub(g.failures[0].EventTime) < time.Minute
	g.intermittent = goesOn && (len(relapses) >= minRelapses || (throttled && len(g.failures) >= minThrottled))
}

// successes returns a caller's latest successes with a group's operation and subject. If there are none, it returns
// those with other subjects, which are not comparable.
func (s *searcher) successes(g *group, q query) (found []*record, comparable bool) {
	q.Principal, q.EventName = g.caller, g.operation
	others, all := s.read(q, sampleSize)
	found = slices.DeleteFunc(slices.Clone(others), func(r *record) bool {
		return g.subject != "" && r.subject() != g.subject
	})

	f := g.example()
	if len(found) == 0 && !all && f.resource() != "" {
		found, _ = s.read(q.on(f.resource()), sampleSize)
	}
	if len(found) > 0 || f.mayBeProbe() {
		return found, true
	}
	return others, false
}

// lastSuccessOfClaim returns the latest success of the host or access key that is refused. Other hosts may go on with
// other credentials, even from the same address.
func (s *searcher) lastSuccessOfClaim(g *group, q query) *record {
	if key := g.example().disabledKey(); key != "" {
		q.Principal = key
		return s.latest(q)
	}
	return s.lastSuccess(g.caller, q.at(g.claimSource))
}

// lastSuccess returns the latest call or login of a caller that matches q.
func (s *searcher) lastSuccess(caller string, q query) *record {
	var login *record
	if strings.HasPrefix(local(caller), "role/") {
		login = s.latest(q.named(kms.OpAssumeRoleWithWebIdentity.Name).on(caller))
	}
	q.Principal = caller
	return newer(s.latest(q), login)
}

// isIntended reports whether the caller was suspended, or looks for a secret that it may have deleted itself.
func (s *searcher) isIntended(g *group) bool {
	since := changes().between(g.success.EventTime, time.Time{})
	if f := g.example(); f.mayBeProbe() {
		change := s.latest(since.on(f.resource()))
		if (change == nil && s.silent) || (change != nil && change.caller() == g.caller) {
			return true
		}
	}
	suspension := s.latest(since.named(kms.OpSuspendAccess.Name).on(g.caller))
	if suspension == nil {
		return false
	}
	return newer(suspension, s.latest(since.named(kms.OpResumeAccess.Name).on(g.caller))) == suspension
}

// describe says what fails, since when and where.
func (s *searcher) describe(g *group) string {
	f, failures := g.example(), g.sinceSuccess()
	said := f.EventName
	if g.subject != "" {
		said += " on " + kms.Printable(g.subject)
	}
	said += " fails with " + string(f.ErrorCode)

	if g.intermittent || len(failures) == 0 {
		failures = g.failures
		said += " intermittently"
	}
	said += " since " + stamp(failures[len(failures)-1].EventTime)
	if g.intermittent || g.success == nil || g.success.EventTime.Before(s.horizon) {
		said += " or earlier"
	}

	var nodes []string
	for _, f := range failures {
		nodes = append(nodes, f.AdditionalEventData.Node)
	}
	slices.Sort(nodes)
	if nodes = slices.Compact(nodes); len(nodes) != len(s.nodes) {
		said += ", on " + strings.Join(nodes, ", ")
	}
	return said + g.doubt()
}

func (g *group) doubt() string {
	if g.claimSource == "" {
		return ""
	}
	if key := g.example().disabledKey(); key != "" {
		return " (from " + g.claimSource + ", with the inactive access key " + key + ")"
	}
	return " (unverified: refused requests from " + g.claimSource + " name this identity)"
}
