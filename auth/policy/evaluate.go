package policy

// Request describes the access to be decided.
type Request struct {
	Action   string // such as "kms:Encrypt"; case-insensitive
	Resource string // an ARN, or "*" for an action without a resource; case-sensitive
	Below    bool   // The request is about every ARN that begins with Resource, and must be allowed for all.
	Caller   Caller
	Context  Context // nil means no condition keys
}

// Grants finds a grant on the key that allows the request.
type Grants interface {
	// Granted returns the id of a grant that allows r, and how the grant names the caller. If there are several, it
	// returns the grant with the greatest Via.
	Granted(r *Request) (id string, via Via, ok bool)
}

// Query is a request and the policies that apply to it.
type Query struct {
	Request

	// ResourceAccount is the account that owns the resource. "" means the caller's account, as for the resource "*".
	ResourceAccount string
	// KeyPolicy is the resource-based policy: a key's policy or a role's trust policy. nil means that this kind of
	// resource has no such policy, so the identity policies of its account decide. Use &Document{} for a policy that
	// exists but cannot be read.
	KeyPolicy *Document
	// Identity holds the identity policies of the caller: those of a user and its groups, or of a role. A nil element
	// stands for a policy that cannot be read.
	Identity []*Document
	// Boundary is the caller's permissions boundary, and Bounded says that the caller has one. If Bounded is set and
	// Boundary is nil, the boundary cannot be read and nothing is allowed.
	Boundary *Document
	Bounded  bool
	// Session holds the session policies. HasSession says that the session was created with a session policy, so a
	// session policy must also allow the request.
	Session    []*Document
	HasSession bool
	// Grants is consulted only if the policies result in an implicit deny. nil means that there are no grants.
	Grants Grants
	// Work is the budget for the evaluation, and is reduced by the work done. nil means MaxWork.
	Work *Work

	eval     evaluation
	analysis *Analysis // nil in a real decision
}

// Evaluate decides on a query. It is pure, apart from the calls to Context and Grants, and does not allocate. It checks
// the policies in the order that AWS uses; see DESIGN.md, and
// reference_policies_evaluation-logic_policy-eval-denyallow.html in the IAM User Guide. A query is denied if it is
// incomplete, includes an unreadable policy, or exceeds its work budget.
func Evaluate(q *Query) Decision {
	q.eval.begin(q.Context, q.Work)
	d := q.decide()
	if q.Work != nil {
		*q.Work = q.eval.workLeft
	}
	if q.eval.exhausted() { // The evaluation was cut short and may have missed a Deny.
		return implicitDeny(FromNothing, TooMuchWork)
	}
	return d
}

func (q *Query) decide() Decision {
	if q.Action == "" || q.Resource == "" || !q.Caller.isComplete() {
		return implicitDeny(FromNothing, MalformedQuery)
	}
	if d, found := q.findExplicitDeny(); found {
		return d
	}
	if d, found := q.denyUnreadable(); found {
		return d
	}
	if q.KeyPolicy == nil {
		return q.decideWithoutKeyPolicy()
	}
	statement, via := q.KeyPolicy.bestAllow(q)
	d := q.decideVia(via, FromKeyPolicy)
	if via != ViaNone {
		d = d.withKeyStatement(q.KeyPolicy, statement)
	}
	if d.Effect == Allowed || q.Grants == nil {
		return d
	}
	id, via, ok := q.findGrant()
	if !ok || via == ViaNone {
		return d
	}
	if g := q.decideVia(via, FromGrant); g.Effect == Allowed || d.Via == ViaNone {
		g.Grant = id
		return g
	}
	return d
}

// findGrant consults q.Grants, which may charge the cost of its search to q.Work.
func (q *Query) findGrant() (id string, via Via, ok bool) {
	if q.Work == nil {
		return q.Grants.Granted(&q.Request)
	}
	*q.Work = q.eval.workLeft
	id, via, ok = q.Grants.Granted(&q.Request)
	q.eval.workLeft = *q.Work
	return id, via, ok
}

// withKeyStatement records the key policy statement that allowed the caller. That statement is the deciding one, unless
// another policy decided. In that case it is stored in d.Delegation.
func (d Decision) withKeyStatement(doc *Document, statement int) Decision {
	if d.Document == nil && d.Source == FromKeyPolicy {
		d.Document, d.Statement = doc, statement
	} else {
		d.Delegation = statement
	}
	return d
}

// isCrossAccount reports whether the resource belongs to a different account than the caller.
func (q *Query) isCrossAccount() bool {
	return q.ResourceAccount != "" && q.ResourceAccount != q.Caller.Account
}

// findExplicitDeny looks for an explicit deny in every policy.
func (q *Query) findExplicitDeny() (Decision, bool) {
	if i := q.KeyPolicy.find(q, true); i >= 0 {
		return explicitDeny(FromKeyPolicy, q.KeyPolicy, i), true
	}
	if doc, i := findIn(q.Identity, q, true); i >= 0 {
		return explicitDeny(FromIdentity, doc, i), true
	}
	if i := q.Boundary.find(q, true); i >= 0 {
		return explicitDeny(FromBoundary, q.Boundary, i), true
	}
	if doc, i := findIn(q.Session, q, true); i >= 0 {
		return explicitDeny(FromSession, doc, i), true
	}
	return Decision{}, false
}

// denyUnreadable returns a denial if any policy of the query is unreadable, because such a policy might have held a
// Deny. A document is unreadable if it did not come from Parse, or if its Kind is wrong for the Query field that holds
// it.
func (q *Query) denyUnreadable() (Decision, bool) {
	if q.KeyPolicy != nil && q.KeyPolicy.kind != KeyPolicy && q.KeyPolicy.kind != TrustPolicy {
		return implicitDeny(FromKeyPolicy, UnreadablePolicy), true
	}
	if !allReadable(q.Identity) {
		return implicitDeny(FromIdentity, UnreadablePolicy), true
	}
	if q.Bounded && q.Boundary == nil || q.Boundary != nil && q.Boundary.kind != IdentityPolicy {
		return implicitDeny(FromBoundary, UnreadableBoundary), true
	}
	if !allReadable(q.Session) {
		return implicitDeny(FromSession, UnreadablePolicy), true
	}
	return Decision{}, false
}

func allReadable(docs []*Document) bool {
	for _, d := range docs {
		if d == nil || d.kind != IdentityPolicy {
			return false
		}
	}
	return true
}

// decideWithoutKeyPolicy decides on a resource that only identity policies protect.
func (q *Query) decideWithoutKeyPolicy() Decision {
	switch {
	case q.isCrossAccount():
		return implicitDeny(FromNothing, ForeignWithoutPolicy)
	case q.Caller.Kind == Root:
		return q.applyLimits(allowed(FromRoot, RootOfOwner, nil, -1))
	}
	return q.decideByIdentity(IdentityAllows, IdentitySilent)
}

// decideVia decides on a request, given how the key policy or a grant names the caller. It follows the table of
// resource-based policies and implicit denies in the IAM User Guide.
func (q *Query) decideVia(via Via, source Source) Decision {
	d := q.decisionForVia(via, source)
	d.Via = via
	return d
}

func (q *Query) decisionForVia(via Via, source Source) Decision {
	own, delegated, silent := KeyPolicyAllows, DelegatedToIdentity, DelegatedButIdentitySilent
	if source == FromGrant {
		own, delegated, silent = GrantAllows, GrantDelegates, GrantButIdentitySilent
	}
	switch {
	case via == ViaNone:
		return implicitDeny(FromNothing, KeyPolicySilent)
	case q.isCrossAccount() && q.Caller.Kind != Service && q.Caller.Kind != Federated:
		if source == FromKeyPolicy {
			delegated, silent = BothAccountsAllow, ForeignIdentitySilent
		}
		if q.Caller.Kind == Root {
			return q.applyLimits(allowed(source, delegated, nil, -1))
		}
		return q.decideByIdentity(delegated, silent)
	case via == ViaAccount:
		return q.decideByIdentity(delegated, silent)
	case via == ViaRole:
		return q.applyLimits(allowed(source, own, nil, -1))
	}
	return allowed(source, own, nil, -1)
}

// decideByIdentity allows the request only if the identity policies, the boundary and the session policies all allow
// it.
func (q *Query) decideByIdentity(reason, silent Reason) Decision {
	given := &q.eval.identityResult
	if !given.asked {
		given.asked = true
		given.document, given.statement = findIn(q.Identity, q, false)
	}
	if given.document == nil {
		return implicitDeny(FromIdentity, silent)
	}
	return q.applyLimits(allowed(FromIdentity, reason, given.document, given.statement))
}

// applyLimits returns d if the boundary and the session policies allow the request, and an implicit deny otherwise.
func (q *Query) applyLimits(d Decision) Decision {
	limit := &q.eval.limitResult
	if !limit.asked {
		limit.asked = true
		limit.source, limit.reason = q.findLimit()
	}
	if limit.source != FromNothing {
		return implicitDeny(limit.source, limit.reason)
	}
	return d
}

// findLimit checks that the permissions boundary and the session policies allow the request. If one does not, it
// returns FromBoundary or FromSession. Otherwise it returns FromNothing.
func (q *Query) findLimit() (Source, Reason) {
	if q.Boundary != nil && q.Boundary.find(q, false) < 0 {
		return FromBoundary, LimitedByBoundary
	}
	if q.hasSessionPolicies() {
		if _, i := findIn(q.Session, q, false); i < 0 {
			return FromSession, LimitedBySession
		}
	}
	return FromNothing, NothingAllows
}

// hasSessionPolicies reports whether session policies limit the caller.
func (q *Query) hasSessionPolicies() bool { return q.HasSession || len(q.Session) > 0 }

// bestAllow returns the applicable Allow statement that names the caller most directly.
func (d *Document) bestAllow(q *Query) (index int, best Via) {
	if q.analysis != nil {
		return q.analysis.find(d, q, false)
	}
	index = -1
	for i := range d.statements {
		s := &d.statements[i]
		if s.deny || !s.covers(q) {
			continue
		}
		via := s.matchCaller(q)
		if via > best && s.holds(&q.eval) {
			index, best = i, via
			if best == ViaDirect {
				break
			}
		}
	}
	return index, best
}

// find returns the index of the first statement that applies to the request, or -1. The parameter deny selects whether
// it looks for Deny or Allow statements. The statements of an identity policy have no principal, and apply to the
// identity that the policy is attached to.
func (d *Document) find(q *Query, deny bool) int {
	if d == nil || deny && !d.hasDeny {
		return -1
	}
	if q.analysis != nil {
		i, _ := q.analysis.find(d, q, deny)
		return i
	}
	for i := range d.statements {
		s := &d.statements[i]
		if s.deny == deny && s.covers(q) && (d.kind == IdentityPolicy || s.matchCaller(q) != ViaNone) &&
			s.holds(&q.eval) {
			return i
		}
	}
	return -1
}

func findIn(docs []*Document, q *Query, deny bool) (*Document, int) {
	for _, d := range docs {
		if q.eval.exhausted() {
			break
		}
		if i := d.find(q, deny); i >= 0 {
			return d, i
		}
	}
	return nil, -1
}
