// Package review reports who may use a resource, and what an identity may use. See DESIGN.md.
package review

import (
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/auth/vocabulary"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// Bind registers the operations of access reviews.
func Bind(t *gate.Table) {
	t.Parsers["SimulatedContext"] = parseSimulatedContext
	t.Handlers[kms.OpSimulatePrincipalPolicy] = gate.Read(nil, simulate)
	t.Handlers[kms.OpWhoCan] = gate.Read(nil, whoCan)
	t.Handlers[kms.OpWhoCanAccess] = gate.Read(nil, whoCanAccess)
	t.Handlers[kms.OpListAccess] = gate.Read(nil, listAccess)
	t.Handlers[kms.OpGetCallerIdentity].AddAlternate(gate.Read(nil, offer))
}

const (
	defaultPageSize = 100

	stepWork = 100                  // fixed cost of one decision
	pageWork = 25 * policy.MaxWork  // A page ends once its entries have cost this much.
	maxWork  = 250 * policy.MaxWork // Beyond this, a request evaluates nothing more.
)

// review is the state of one request.
type review struct {
	*gate.Request
	own     bool                // The caller asks about itself, without a permission.
	listing bool                // The review is of an identity, and not of a resource.
	given   map[string][]string // the condition keys of a simulation, by folded name

	spent                policy.Work
	reading              policy.Work // spent on finding the keys of secrets, in addition
	err                  error       // fails the request
	warnings, notChecked []string

	assumable    map[*policy.Document][]string // the role names that each identity policy reaches
	secretPlaces map[string]*target
	holders      map[holding]map[string]bool // sets of key IDs; nil if not all are known
	query        auth.Query                  // reused by each decision
}

func newReview(r *gate.Request) *review {
	v := &review{Request: r, assumable: map[*policy.Document][]string{}, secretPlaces: map[string]*target{},
		holders: map[holding]map[string]bool{}}
	if r.View.Unreadable() > 0 {
		v.skip("records that this node cannot read")
	}
	return v
}

func (v *review) warn(format string, args ...any) {
	v.warnings = appendNew(v.warnings, fmt.Sprintf(format, args...))
}

func (v *review) skip(what string) { v.notChecked = appendNew(v.notChecked, what) }

func appendNew(all []string, one string) []string {
	if slices.Contains(all, one) {
		return all
	}
	return append(all, one)
}

var knownActions = sync.OnceValue(vocabulary.Actions)

// operation is operationOf with a warning for an unknown action.
func (v *review) operation(action string) *kms.Operation {
	if !slices.ContainsFunc(knownActions(), func(known string) bool { return strings.EqualFold(known, action) }) {
		v.warn("There is no action %s. Check its spelling.", kms.Printable(action))
	}
	return operationOf(action)
}

func accessOf(o policy.Outcome) kms.Access {
	return [...]kms.Access{kms.AccessNo, kms.AccessConditional, kms.AccessYes}[o.Level]
}

// way is one way to perform an action.
type way struct {
	policy.Outcome
	through                 []string // the ARNs of the roles to assume
	source, policyID, grant string
	others                  bool // There are further conditional ways through roles.
}

func (w way) condition() string {
	if w.others && w.Level == policy.Conditional {
		return w.String() + "; other roles may allow more"
	}
	return w.String()
}

// maxConditionalWays is the number of conditional ways through roles after which the search for a certain one ends.
const maxConditionalWays = 4

// best returns the first certain way, or else the first conditional one.
func best(ways iter.Seq[way]) (found way) {
	seen := 0
	for w := range ways {
		if w.Level == policy.No {
			continue
		}
		if found.others = true; w.Level > found.Level {
			found = w
		}
		if seen++; found.Level == policy.Yes || seen == maxConditionalWays {
			break
		}
	}
	return found
}

// decide returns whether an actor may perform an operation itself, with every check that the operation makes.
func (v *review) decide(who *actor, op *kms.Operation, t *target) way {
	if t.scope != "" {
		return v.decideInScope(who, op, t)
	}
	w := v.analyze(who, op, t)
	if w.Level != policy.No && t.isSecret {
		w.Outcome = w.And(v.keysOfSecrets(who, op, t))
	}
	if w.Level == policy.Conditional && t.key != nil && secretUses[op] != nil {
		return v.withoutOtherSecrets(who, op, t, w)
	}
	return w
}

// analyzeWith sends one decision through the gate. knowVault describes the condition keys of the Vault API.
func (v *review) analyzeWith(who *actor, op *kms.Operation, t *target, knowVault func(string) policy.Knowledge) way {
	if v.spent > maxWork {
		v.skip("some policies, which are too complex to check in one request")
		return way{Outcome: v.undecided(policy.If("the policies allow it (not checked)"))}
	}
	a := &policy.Analysis{Stranger: who.stranger, Redact: v.own || t.redact, Grants: v.grants(who, op, t),
		Know: func(name, sub string) policy.Knowledge { return v.know(who, op, t, name, sub, knowVault) }}
	var f gate.Facts
	v.query, f = t.query(v.Request, who.Principal, op)
	v.query.Analysis, v.query.Door = a, v.Call.Door
	d, err := v.Simulate(&v.query, f)
	v.spent += stepWork + a.Spent
	switch reason := d.Decision.Reason; {
	case err != nil, d.Reason == auth.ReasonUnreadable, reason == policy.UnreadablePolicy,
		reason == policy.UnreadableBoundary:
		v.skip("records that this node cannot read")
		return way{Outcome: v.undecided(policy.Unreadable)}
	case reason == policy.TooMuchWork:
		v.skip("some policies, which are too complex to check in one request")
		return way{Outcome: v.undecided(a.Outcome)}
	}
	w := way{Outcome: policy.Certainly(d.Allow()).Or(a.Outcome), source: d.Source.String(), policyID: d.PolicyID(),
		grant: d.Grant}
	if d.Source == policy.FromKeyPolicy {
		w.policyID = t.arn
	}
	return w
}

// undecided returns the outcome of a decision that could not be made. It shows nothing to a caller without a
// permission, who could otherwise list resources by making its session policy expensive.
func (v *review) undecided(o policy.Outcome) policy.Outcome { return policy.Certainly(!v.own).And(o) }
