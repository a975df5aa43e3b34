package policy

// Names reports whether an Allow statement of a trust policy matches the caller and the action. It ignores conditions.
func Names(d *Document, r *Request) bool {
	if d == nil || d.kind != TrustPolicy || !r.Caller.isComplete() {
		return false
	}
	q := Query{Request: *r}
	q.eval.begin(r.Context, nil)
	for i := range d.statements {
		if s := &d.statements[i]; !s.deny && s.covers(&q) && s.matchCaller(&q) != ViaNone {
			return true
		}
	}
	return false
}

// EvaluateTrust evaluates a role's trust policy by itself. If the decision allows the request, its Via says how the
// policy matches the caller.
//
// An allow from the trust policy is not always enough. An identity policy of the caller must also allow the action on
// the role in two cases: if Via is ViaAccount, and if the caller is a user or session of another account. To check both
// policies, call Evaluate with the trust policy as the query's KeyPolicy.
func EvaluateTrust(d *Document, r *Request) Decision {
	if r.Action == "" || !r.Caller.isComplete() {
		return implicitDeny(FromNothing, MalformedQuery)
	}
	if d == nil || d.kind != TrustPolicy {
		return implicitDeny(FromTrustPolicy, UnreadablePolicy)
	}
	q := Query{Request: *r}
	q.eval.begin(r.Context, nil)
	deny := d.find(&q, true)
	i, via := -1, ViaNone
	if deny < 0 {
		i, via = d.bestAllow(&q)
	}
	switch {
	case q.eval.exhausted():
		return implicitDeny(FromNothing, TooMuchWork)
	case deny >= 0:
		return explicitDeny(FromTrustPolicy, d, deny)
	case via == ViaNone:
		return implicitDeny(FromTrustPolicy, TrustSilent)
	}
	reason := TrustAllows
	if via == ViaAccount {
		reason = TrustDelegates
	}
	decision := allowed(FromTrustPolicy, reason, d, i)
	decision.Via = via
	return decision
}
