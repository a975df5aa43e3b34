package callers

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/names"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

const explainTimeout = 30 * time.Second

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
	// Connections describes what has come from the caller's address recently, without naming it.
	Connections   []string `json:"connections,omitempty"`
	Changes       []Change `json:"changes,omitempty"`
	OtherFailures []string `json:"other_failures,omitempty"`
	Advice        string   `json:"advice,omitempty"`
	NotChecked    []string `json:"not_checked,omitempty"`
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
	return &Call{r.EventTime, r.EventName, r.ErrorCode, r.SourceIPAddress, r.api(),
		r.AdditionalEventData.Node, r.RequestID}
}

// explainer holds the state of one explanation.
type explainer struct {
	searcher
	Explanation
	statusErr error // why the status of the nodes is unknown
}

var (
	requestID   = text.Pattern(`^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)
	identityARN = text.Pattern(`^arn:[^:]*:iam:`)
)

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
	if asked == nil {
		e.noteOtherAccounts(name)
	}
	e.Advice, e.NotChecked = strings.TrimSpace(e.Advice), e.gaps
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
	e.Caller = who.Principal
	if known := cmp.Or(success, first(calls)); known != nil && !identityARN().MatchString(e.Caller) {
		e.Caller = known.caller()
	} else if e.Caller != "" { // A search for a role does not find its logins.
		success = e.lastSuccess(e.Caller, query{}.succeeded())
	}
	last := newer(first(slices.DeleteFunc(slices.Clone(calls), (*record).isClaim)), success)
	if last == nil && len(calls) == 0 {
		e.Summary = "No call of this caller was found."
		e.Advice = "If the application gets an error with a request ID, run 'lockstep doctor --caller REQUEST-ID'."
		return
	}

	g := e.choose(e.recentFailures(who, cmp.Or(last, first(calls))), asked, success, now)
	var refusal *record
	if last != nil && (g == nil || now.Sub(g.failures[0].EventTime) > time.Minute) {
		e.addLastCalls(append([]*record{last}, calls...))
		refusal = e.addConnections(last)
	}
	if g != nil {
		e.explainFailure(who, g, asked, success)
	} else if last != nil {
		e.explainSilence(who, calls, last, success, refusal, now)
	}

	if r := first(slices.DeleteFunc(calls, func(r *record) bool { return !r.hasFailedItems() })); r != nil {
		e.OtherFailures = append(e.OtherFailures, fmt.Sprintf("%s failed for some items of a batch at %s", r.EventName,
			stamp(r.EventTime)))
	}
}

// recentFailures returns the failures around and after a call.
func (e *explainer) recentFailures(who query, last *record) []*record {
	since := last.EventTime.Add(-recent)
	failures := e.failures(who, since)
	if who.Principal == e.Caller || e.Caller == "" {
		return failures
	}
	// A claim has only the identity's ARN, not its access key or session.
	return append(slices.DeleteFunc(failures, (*record).isClaim),
		slices.DeleteFunc(e.failures(by(e.Caller), since), func(f *record) bool { return !f.isClaim() })...)
}

// choose returns the failures that most need an explanation, or nil. It lists the others.
func (e *explainer) choose(failures []*record, asked, success *record, now time.Time) (chosen *group) {
	// Routine errors are normal only between successes.
	isOld := func(f *record) bool { return success != nil && success.isAfter(f) }
	stuck := requests(slices.DeleteFunc(slices.Clone(failures), isOld)) >= minFailures
	groups := groupsOf(slices.DeleteFunc(failures, func(f *record) bool {
		return f.isRoutine() && (isOld(f) || !stuck)
	}))

	if asked != nil && asked.ErrorCode != "" {
		chosen = &group{groupKey: keyOf(asked), failures: []*record{asked}}
		if i := slices.IndexFunc(groups, func(g *group) bool { return g.groupKey == chosen.groupKey }); i >= 0 {
			e.judge(groups[i], now)
			chosen.intermittent = groups[i].intermittent
		}
		return chosen
	}

	groups = e.bound(groups)
	best := 0
	for _, g := range groups {
		e.judge(g, now)
		if g.claimSource != "" && g.example().isLogin() && g.success != nil { // Earlier sessions outlive logins.
			g.success = e.latest(query{}.succeeded().named(g.example().EventName).on(g.caller))
		}
		if urgency := g.urgency(success); urgency > best {
			chosen, best = g, urgency
		}
	}

	for _, g := range groups {
		switch f := g.example(); {
		case g == chosen:
		case g.intermittent || len(g.sinceSuccess()) > 0:
			e.OtherFailures = append(e.OtherFailures, e.describe(g))
		default:
			e.OtherFailures = append(e.OtherFailures, fmt.Sprintf("%s failed with %s at %s, request %s%s", f.EventName,
				f.ErrorCode, stamp(f.EventTime), f.RequestID, g.doubt()))
		}
	}
	return chosen
}

// urgency is 0 for failures that do not show that the caller is broken, given its last success of any kind.
func (g *group) urgency(success *record) int {
	f := g.example()
	switch {
	case g.keepsFailing():
		return 3
	case g.success != nil && len(g.sinceSuccess()) > 0:
		return 2
	case success == nil, g.success == nil && f.isAfter(success) && !f.mayBeProbe() && !f.isClaim():
		return 1
	}
	return 0
}

func (e *explainer) explainFailure(who query, g *group, asked, anySuccess *record) {
	failure := g.example()
	if g.claimSource != "" {
		who = by(g.caller).at(g.claimSource)
	} else if who = who.named(g.operation); g.subject != "" {
		who = who.on(failure.resource())
	}
	who.ErrorCode = string(failure.ErrorCode)

	// The first failure is the first since the last success, unless successes go on.
	from := failure.EventTime.Add(-day)
	success := e.successBefore(g, failure)
	if success != nil && !g.intermittent {
		from = success.EventTime
	}
	began := e.earliest(who.between(from, time.Time{}), failure)
	if g.intermittent {
		success = e.successBefore(g, began)
	}

	e.Caller, e.Unverified, e.Cause = g.caller, failure.isClaim() && failure.disabledKey() == "", e.causeOf(failure)
	e.Summary = e.describe(g) + "."
	if failure == asked {
		e.Summary = fmt.Sprintf("%s failed with %s at %s%s.", failure.EventName, failure.ErrorCode,
			stamp(failure.EventTime), g.doubt())
	}
	e.LastSuccess, e.FirstFailure = callOf(success), callOf(began)

	if success != nil {
		e.Differences = differences(success, failure)
	} else {
		e.Advice = "No earlier success of this call was found. "
	}
	if success = cmp.Or(success, anySuccess); success != nil {
		e.Changes = e.changesSince(e.Caller, success, began, failure)
		e.adviseOnChanges("Nothing that concerns this caller changed in Lockstep since its last success, according " +
			"to the audit log. Unless something has expired or an outside service is down, that points to the " +
			"application's own deployment.")
	}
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
	return cmp.Or(e.lastSuccessOfClaim(g, q), e.lastSuccess(g.caller, q))
}

func (e *explainer) explainSilence(who query, calls []*record, last, success, refusal *record, now time.Time) {
	silence := max(0, now.Sub(last.EventTime))
	e.Summary = fmt.Sprintf("No recorded call keeps failing. The last call arrived at %s, %s ago.",
		stamp(last.EventTime), silence.Round(time.Second))
	if success == nil {
		return
	}

	e.Changes = e.changesSince(e.Caller, success, nil, refusal)
	for _, c := range e.changesToUsed(who, calls, success, now) {
		e.Changes = appendChange(e.Changes, c)
	}
	e.adviseOnChanges("The audit log has no change to this caller since its last success, and none by others " +
		"within the last day to the keys and secrets that it uses.")
	// A refusal from its address says little if the caller has got through since.
	isStranger := refusal != nil && last.isAfter(refusal) && len(e.Connections) == 1
	if len(e.Changes) == 0 || silence > time.Minute || (len(e.Connections) > 0 && !isStranger) {
		e.Advice += " If the application reports failed calls, check its credentials, that its CA file covers the " +
			"nodes' current certificates, and that it can reach the port of its API."
	}
}

func (e *explainer) explainStranger(r *record) {
	e.Summary = fmt.Sprintf("The request %s names no user or role that you can see.", r.EventName)
	if r.ErrorCode != "" {
		e.FirstFailure, e.Cause = callOf(r), firstSentence(r.ErrorMessage)
	}
	if r.ErrorCode == kms.CodeUnauthenticated {
		e.Advice = "Its credentials may be deleted, or belong to another cluster. To see who has called from its " +
			"address, run 'lockstep audit search --source " + text.ShellWord(r.SourceIPAddress) + "'."
	}
}

// adviseOnChanges never advises to undo a change, which may be the response to a leak.
func (e *explainer) adviseOnChanges(ifNone string) {
	switch {
	case len(e.Changes) > 0:
		e.Advice += "Before you undo a change, ask the person who made it: it may be the response to a leak."
	case len(e.gaps) > 0:
		e.Advice += "No change that concerns this caller was found in the records that could be searched."
	default:
		e.Advice += ifNone
	}
}

func (e *explainer) addLastCalls(calls []*record) {
	for _, r := range calls {
		sameAPI := func(c *Call) bool { return c.API == r.api() }
		if !r.isClaim() && !slices.ContainsFunc(e.LastCalls, sameAPI) {
			e.LastCalls = append(e.LastCalls, callOf(r))
		}
	}
}

// addConnections looks for attempts that ended before the node knew who made them. It returns the latest refusal.
func (e *explainer) addConnections(last *record) *record {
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

	// Another instance of the application may still succeed.
	q := query{}.at(source).between(last.EventTime.Add(-time.Minute), time.Time{})
	q.ErrorCode = string(kms.CodeUnauthenticated)
	refused, _ := e.read(q, 200)
	r := first(slices.DeleteFunc(refused, func(r *record) bool { return r.caller() != "" }))
	if r != nil {
		e.Connections = append(e.Connections, fmt.Sprintf("A request from %s without a known identity failed with %s "+
			"at %s.", source, r.ErrorCode, stamp(r.EventTime)))
	}
	return r
}
