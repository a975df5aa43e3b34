package policy

func (s *statement) coversAction(q *Query) bool {
	q.eval.spend(len(s.actions) + len(s.resources))
	return (matchAny(s.actions, q.Action, &q.eval) == yes) != s.notAction
}

// covers reports whether the statement applies to the query's action and resource.
func (s *statement) covers(q *Query) bool {
	if !s.coversAction(q) {
		return false
	}
	if len(s.resources) == 0 {
		return true
	}
	var match matchResult
	if q.Below {
		match = s.matchBelow(q.Resource, &q.eval)
	} else {
		match = matchAny(s.resources, q.Resource, &q.eval)
	}
	switch match {
	case yes:
		return !s.notResource
	case unresolved:
		return s.notResource && s.deny // An unresolved variable must never widen what is allowed.
	}
	return s.notResource
}

// matchCaller returns the most direct way in which the statement's principals match the caller.
func (s *statement) matchCaller(q *Query) Via {
	if s.notPrincipal {
		return viaDirectIf(!s.exempts(q))
	}
	best := ViaNone
	for i := range s.principals {
		best = max(best, s.principals[i].matchCaller(&q.Caller, s.deny))
	}
	if best == ViaDirect && q.hasSessionPolicies() && (q.Caller.Kind == User || q.Caller.Kind == Root) &&
		!s.namesEveryone() {
		return ViaRole // Session policies must limit a user or root too, and ViaDirect would bypass them.
	}
	return best
}

func (s *statement) namesEveryone() bool {
	for i := range s.principals {
		if s.principals[i].kind == principalEveryone {
			return true
		}
	}
	return false
}

// exempts reports whether the NotPrincipal of a Deny statement exempts the caller. To exempt a user, NotPrincipal must
// list both the user and its account. To exempt a role session, it must list the session, the role and the account. A
// caller that has a permissions boundary is never exempt (see reference_policies_elements_notprincipal.html and
// access_policies_boundaries.html).
func (s *statement) exempts(q *Query) bool {
	var account, role, self bool
	for i := range s.principals {
		p := &s.principals[i]
		if p.kind == principalEveryone {
			return true
		}
		switch p.matchCaller(&q.Caller, true) {
		case ViaAccount:
			account = true
		case ViaRole:
			role = true
		case ViaDirect:
			self = true
		}
	}
	switch q.Caller.Kind {
	case User:
		return self && account && q.Boundary == nil
	case AssumedRole:
		return self && role && account && q.Boundary == nil
	}
	return self
}

// holds reports whether all of the statement's conditions hold.
func (s *statement) holds(e *evaluation) bool {
	for i := range s.conditions {
		if !s.conditions[i].holds(e, s.deny) {
			return false
		}
	}
	return true
}
