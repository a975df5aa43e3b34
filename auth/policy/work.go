package policy

// MaxWork is the budget for all policy evaluations of one request, and corresponds to a few milliseconds. A caller with
// the largest possible set of ordinary policies uses a fifth of the budget; see BenchmarkEvaluateFull.
const MaxWork Work = 400_000

// Work is a remaining budget for policy evaluation, in units of about ten nanoseconds. Comparing a value costs one
// unit, and lookups and searches cost more. A negative budget is exhausted.
type Work int

// Costs of the operations that are more expensive than a comparison.
const (
	lookupWork         = 8   // base cost of a condition key lookup; each byte of a tag or context name in it adds 1
	nameBytesPerUnit   = 8   // one unit pays for this many bytes of a condition key's name
	searchBytesPerUnit = 2   // one unit pays for searching this many bytes, or for comparing them ignoring case
	equalBytesPerUnit  = 64  // one unit pays for comparing this many bytes exactly
	wordsWork          = 200 // cost of putting a statement into words
)

// evaluation holds the working state for evaluating one query.
type evaluation struct {
	context  Context
	workLeft Work

	// The following fields cache the results of the caller's own policies. Both the key policy and a grant may depend
	// on those results, and each document is evaluated only once.
	identityResult struct { // result of the identity policies
		asked     bool
		document  *Document // the document that allows the request; nil if none does
		statement int
	}
	limitResult struct { // result of the permissions boundary and the session policies
		asked  bool
		source Source // FromNothing if they allow the request
		reason Reason
	}
}

// begin resets e for a query with the given context and budget. A nil budget means MaxWork.
func (e *evaluation) begin(ctx Context, work *Work) {
	*e = evaluation{context: ctx, workLeft: MaxWork}
	if work != nil {
		e.workLeft = *work
	}
}

// lookUp returns the values of a condition key, and reports whether it has any.
func (e *evaluation) lookUp(name, sub string) (Values, bool) {
	e.spend(lookupWork + len(sub) + len(name)/nameBytesPerUnit)
	if e.context == nil {
		return Values{}, false
	}
	v, ok := e.context.Lookup(name, sub)
	return v, ok && v.Len() > 0
}

func (e *evaluation) spend(n int) { e.workLeft -= Work(n) }

// exhausted reports whether the budget is used up. If it is, all results so far must be discarded.
func (e *evaluation) exhausted() bool { return e.workLeft < 0 }
