package callers

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/api/names"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

const (
	explainTimeout = 30 * time.Second
	maxExplained   = 8 // groups of one caller's failures
)

// Explanation says why the calls of one identity fail, or since when they have not arrived.
type Explanation struct {
	Caller  string `json:"caller"` // an ARN, or "" if a refused request named no existing identity
	Summary string `json:"summary"`
	// Unverified means that the failed requests named the caller, but did not prove that they came from it.
	Unverified bool `json:"unverified,omitempty"`

	LastSuccess  *Call `json:"last_success,omitempty"` // before FirstFailure
	FirstFailure *Call `json:"first_failure,omitempty"`
	// LastCalls has the latest call through each API that the caller has used recently.
	LastCalls []*Call `json:"last_calls,omitempty"`

	Cause       string   `json:"cause,omitempty"`
	Differences []string `json:"differences,omitempty"` // between the failure and LastSuccess
	// Connections describes what has come from the caller's address since its last call, without naming it.
	Connections []string `json:"connections,omitempty"`
	Changes     []Change `json:"changes,omitempty"`
	AlsoFailing []string `json:"also_failing,omitempty"`
	Advice      string   `json:"advice,omitempty"`
	NotChecked  []string `json:"not_checked,omitempty"`
}

// Call is one audited call.
type Call struct {
	Time      time.Time `json:"time"`
	Operation string    `json:"operation"`
	Error     kms.Code  `json:"error,omitempty"`
	Source    string    `json:"source"`
	API       string    `json:"api"`
	Node      string    `json:"node"`
	RequestID string    `json:"request_id"`
}

func callOf(r *record) *Call {
	if r == nil {
		return nil
	}
	return &Call{r.EventTime, r.EventName, r.ErrorCode, r.SourceIPAddress, r.AdditionalEventData.Door,
		r.AdditionalEventData.Node, r.RequestID}
}

// explainer holds the state of one explanation.
type explainer struct {
	searcher
	Explanation
	statusErr error // why the status of the nodes is unknown
}

var requestID = text.Pattern(`^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)

// Explain examines a caller. The name is a principal as in an audit search, or the ID of one of its requests.
func Explain(r *names.Resolver, name string) (*Explanation, error) {
	if _, _, err := r.Home(); err != nil {
		return nil, err
	}
	e := &explainer{searcher: searcher{Resolver: r, deadline: time.Now().Add(explainTimeout)}}
	cluster, err := names.Call[kms.ClusterStatusAnswer](r, kms.OpGetClusterStatus, &kms.Empty{})
	if e.statusErr = err; err == nil {
		e.nodes = cluster.Nodes
	}

	who, asked, err := e.resolve(name)
	if err != nil {
		return nil, err
	}
	e.explain(who, asked)
	e.NotChecked = e.gaps
	return &e.Explanation, e.err
}

// resolve returns the search for a caller's records, and the record of the request if the name is a request ID.
func (e *explainer) resolve(name string) (who query, asked *record, err error) {
	if requestID().MatchString(name) {
		q := query{LookupEventsRequest: kms.LookupEventsRequest{RequestID: name}}
		if asked = cmp.Or(e.latest(q.failed()), e.latest(q)); asked != nil {
			return by(asked.caller()), asked, nil
		}
		if e.err != nil {
			return who, nil, e.err
		}
	}

	who = by(name)
	if warning := e.Namesakes(name); warning != "" {
		e.lacks(warning)
	}
	err = e.Trail(&who.LookupEventsRequest)
	if errors.As(err, &names.UnknownCallerError{}) {
		if requestID().MatchString(name) {
			err = kms.Errorf(kms.CodeNotFound, "No record has this request ID. A node only counts unauthenticated "+
				"requests beyond 10 per second, so try another request ID, or the caller's name.")
		}
		for _, gap := range e.gaps {
			err = kms.Errorf(kms.CodeNotFound, "%s %s", kms.AsError(err).Message, gap)
		}
	}
	return who, nil, err
}

func (e *explainer) explain(who query, asked *record) {
	if asked != nil && asked.caller() == "" {
		e.explainStranger(asked)
		return
	}

	now := e.now()
	calls, _ := e.read(who, 200)
	success := e.latest(who.succeeded())
	last := newer(first(slices.DeleteFunc(slices.Clone(calls), (*record).isClaim)), success)
	e.Caller = who.Principal
	if known := cmp.Or(last, first(calls)); known != nil {
		e.Caller = cmp.Or(known.caller(), e.Caller)
	}
	if who.Principal == e.Caller { // A search for a role does not find its logins.
		success = e.lastSuccess(e.Caller, query{}.succeeded())
		last = newer(last, success)
	}

	if g := e.choose(who, asked, cmp.Or(last, first(calls)), now); g != nil {
		e.explainFailure(who, g, asked == nil)
	} else {
		e.explainSilence(last, success, now)
	}
	if last != nil {
		e.addLastCalls(append([]*record{last}, calls...))
		e.addConnections(last)
	}
}

// choose returns the failures that most need an explanation, or nil if none are current.
func (e *explainer) choose(who query, asked, last *record, now time.Time) *group {
	if last == nil {
		return nil
	}
	failures, _ := e.read(who.failed().between(last.EventTime.Add(-recent), time.Time{}), 1000)
	groups := groupsOf(failures)
	if asked != nil && asked.ErrorCode != "" {
		g := &group{groupKey: keyOf(asked), failures: []*record{asked}}
		if i := slices.IndexFunc(groups, func(other *group) bool { return other.groupKey == g.groupKey }); i >= 0 {
			e.judge(groups[i], now)
			g.intermittent = groups[i].intermittent
		}
		return g
	}
	if len(groups) > maxExplained {
		e.lacks(fmt.Sprintf("Only %d of %d kinds of failed calls were examined.", maxExplained, len(groups)))
		groups = groups[:maxExplained]
	}

	var worked, never []*group
	for _, g := range groups {
		e.judge(g, now)
		if g.claimSource != "" && g.example().isLogin() && g.success != nil { // Earlier sessions outlive logins.
			g.success = e.latest(query{}.succeeded().named(g.example().EventName).on(g.caller))
		}
		switch {
		case g.success == nil:
			never = append(never, g)
		case g.intermittent || len(g.sinceSuccess()) > 0:
			worked = append(worked, g)
		}
	}
	current := append(worked, never...)
	if len(current) == 0 {
		if len(failures) > 0 {
			f := failures[0]
			e.Advice = fmt.Sprintf("The latest failure was %s with %s at %s. To examine it, run 'lockstep doctor "+
				"--caller %s'.", f.EventName, f.ErrorCode, stamp(f.EventTime), text.ShellWord(f.RequestID))
		}
		return nil
	}
	for _, g := range current[1:] {
		e.AlsoFailing = append(e.AlsoFailing, e.describe(g))
	}
	return current[0]
}

func (e *explainer) explainFailure(who query, g *group, current bool) {
	failure := g.example()
	who = who.failed()
	if who.ErrorCode = string(failure.ErrorCode); g.claimSource != "" {
		who = who.at(g.claimSource)
	} else {
		who = who.named(g.operation).on(failure.resource())
	}

	began := failure
	if g.intermittent {
		began = e.earliest(who.between(failure.EventTime.Add(-day), time.Time{}), failure)
	}
	success := e.successBefore(g, began)
	if !g.intermittent {
		from := failure.EventTime.Add(-day)
		if success != nil {
			from = success.EventTime
		}
		began = e.earliest(who.between(from, time.Time{}), failure)
	}

	if current {
		e.Summary = e.describe(g) + "."
	} else {
		e.Summary = fmt.Sprintf("%s failed with %s at %s.", failure.EventName, failure.ErrorCode,
			stamp(failure.EventTime))
	}
	e.Unverified, e.LastSuccess, e.FirstFailure = failure.isClaim(), callOf(success), callOf(began)
	e.Cause = e.causeOf(failure)
	if success == nil {
		e.Advice = "No earlier success of this call was found, so there is nothing to compare it with."
		return
	}
	e.Differences = differences(success, failure)
	e.addChanges(success, began, "That points to the application's own deployment.")
}

// successBefore returns the last success that can be compared with a failure.
func (e *explainer) successBefore(g *group, failure *record) *record {
	q := query{}.succeeded().between(time.Time{}, failure.EventTime)
	if g.claimSource == "" {
		found, _ := e.successes(g, q)
		return first(slices.DeleteFunc(found, func(r *record) bool { return r.isAfter(failure) }))
	}
	if failure.isLogin() {
		return cmp.Or(e.latest(q.named(failure.EventName).on(g.caller)), e.lastSuccess(g.caller, q))
	}
	return e.lastSuccess(g.caller, q)
}

func (e *explainer) explainSilence(last, success *record, now time.Time) {
	if last == nil {
		e.Summary = "The audit log has no call of this caller."
		e.Advice = "Check the application's address and credentials. If it gets an error with a request ID, run " +
			"'lockstep doctor --caller REQUEST-ID'."
		return
	}

	e.Summary = fmt.Sprintf("No failure is current, but no call has arrived since %s, %s ago.", stamp(last.EventTime),
		max(0, now.Sub(last.EventTime)).Round(time.Second))
	if success != nil {
		e.LastSuccess = callOf(success)
		e.addChanges(success, nil, "If the application should be calling, check that it runs, and that it can reach "+
			"the port of its API.")
	}
}

func (e *explainer) explainStranger(r *record) {
	e.Summary = fmt.Sprintf("The request %s names no user or role that you can see.", r.EventName)
	if r.ErrorCode != "" {
		e.FirstFailure, e.Cause = callOf(r), firstSentence(r.ErrorMessage)
	}
	e.Advice = "Its credentials may be deleted, or belong to another cluster. To see who has called from its " +
		"address, run 'lockstep audit search --source " + text.ShellWord(r.SourceIPAddress) + "'."
}

// addChanges never advises to undo a change, which may be the response to a leak.
func (e *explainer) addChanges(success, failure *record, otherwise string) {
	e.Changes = e.changesBetween(e.Caller, success, failure)
	advice := "Nothing that concerns this caller changed in Lockstep since its last success. " + otherwise
	switch {
	case len(e.Changes) > 0:
		advice = "Before you undo a change, ask the person who made it: it may be the response to a leak."
	case len(e.gaps) > 0:
		advice = "No change that concerns this caller was found in the records that could be searched."
	case failure != nil:
		advice = "Nothing that concerns this caller changed in Lockstep in between. " + otherwise
	}
	if e.Advice != "" {
		advice += " " + e.Advice
	}
	e.Advice = advice
}

func (e *explainer) addLastCalls(calls []*record) {
	for _, r := range calls {
		sameAPI := func(c *Call) bool { return c.API == r.AdditionalEventData.Door }
		if !r.isClaim() && !slices.ContainsFunc(e.LastCalls, sameAPI) {
			e.LastCalls = append(e.LastCalls, callOf(r))
		}
	}
}

// addConnections looks for attempts that ended before the node knew who made them.
func (e *explainer) addConnections(last *record) {
	if e.FirstFailure != nil && !e.FirstFailure.Time.Before(last.EventTime) && !e.Unverified {
		return
	}
	if e.statusErr != nil {
		e.lacks("Failed TLS handshakes need the permission " + kms.OpGetClusterStatus.Action + ".")
	}

	source := last.SourceIPAddress
	for _, n := range e.nodes {
		for _, h := range n.FailedHandshakes {
			if h.Source == source && h.Last.After(last.EventTime) {
				e.Connections = append(e.Connections, fmt.Sprintf("A TLS handshake from %s with %s, port %d, failed "+
					"at %s: %s.", source, n.Member.Name, h.Port, stamp(h.Last),
					cmp.Or(kms.HandshakeReasons[h.Reason], h.Reason)))
			}
		}
	}

	refused, _ := e.read(query{}.failed().at(source).between(last.EventTime, time.Time{}), 200)
	if r := first(slices.DeleteFunc(refused, func(r *record) bool { return r.caller() != "" })); r != nil {
		e.Connections = append(e.Connections, fmt.Sprintf("A request from %s without a known identity failed with %s "+
			"at %s.", source, r.ErrorCode, stamp(r.EventTime)))
	}
}
