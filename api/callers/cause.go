package callers

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/api/names"
	"github.com/lockstep-kms/lockstep/kms"
)

var errOtherAccount = errors.New("the caller is in another account")

// missingPermission is the error of a call that the person may not make.
type missingPermission string

func (e missingPermission) Error() string { return "You lack " + string(e) }

// call is names.Call, but says which permission is missing.
func call[A any](s *searcher, op *kms.Operation, request any) (*A, error) {
	a, err := names.Call[A](s.Resolver, op, request)
	if kms.CodeOf(err) == kms.CodeAccessDenied {
		return nil, missingPermission(op.Action)
	}
	return a, err
}

// whoCan says who can do a check that ended with an error.
func whoCan(err error) string {
	if missing, ok := errors.AsType[missingPermission](err); ok {
		return missing.Error() + ", which the policy LockstepAuditor has."
	}
	if errors.Is(err, errOtherAccount) {
		return "An identity of the caller's account with the policy LockstepAuditor can check this."
	}
	return kms.AsError(err).Message
}

// firstSentence leaves out the rest of an error message, which may advise to undo a revocation.
func firstSentence(message string) string {
	sentence, _, _ := strings.Cut(strings.Replace(message, "; ", ". ", 1), ". ")
	return strings.TrimSuffix(sentence, ".") + "."
}

func (s *searcher) causeOf(f *record) string {
	switch {
	case f.claim().Reason != "":
		return f.claim().Reason
	case f.ErrorCode == kms.CodeAccessDenied && !f.isClaim():
		return cmp.Or(s.explainDenial(f), firstSentence(f.ErrorMessage))
	case f.reason() == kms.ReasonRateLimit:
		return "The identity exceeds its request rate limit, which is the setting limits.requests_per_second."
	}
	return firstSentence(f.ErrorMessage)
}

// explainDenial simulates a denied call under the current policies. It returns "" if that is not possible.
func (s *searcher) explainDenial(f *record) string {
	denied := f.AdditionalEventData
	if denied.DeniedAction == "" { // A call may need several actions, and older records do not say which was denied.
		return ""
	}
	q := &kms.SimulateRequest{PrincipalARN: f.caller(), Action: denied.DeniedAction, Resource: denied.DeniedResource,
		Context: map[string][]string{"aws:SourceIp": {f.SourceIPAddress}}}
	what := q.Action + " on " + local(q.Resource)
	if alias := local(q.Resource); strings.HasPrefix(alias, kms.AliasPrefix) && !strings.HasSuffix(q.Action, "Alias") {
		q.Context["kms:RequestAlias"] = []string{alias}
		q.Resource = f.key(q.Action)
	}
	for key, value := range f.context() {
		if value == kms.NotRecorded {
			s.lacks("The deciding statement is unknown, because the request's " + key + " is not recorded.")
			return ""
		}
		q.Context["kms:EncryptionContext:"+key] = []string{fmt.Sprint(value)}
	}

	if owner, _ := splitARN(q.Resource); owner != "" && owner != f.RecipientAccountID {
		s.lacks("The deciding statement is unknown, because the policies of two accounts apply.")
		return ""
	}
	a, err := (*kms.SimulateAnswer)(nil), errOtherAccount
	if f.RecipientAccountID == s.Who.Account {
		a, err = call[kms.SimulateAnswer](s, kms.OpSimulatePrincipalPolicy, q)
	}
	if err != nil {
		s.lacks("The deciding statement is unknown. " + whoCan(err))
		return ""
	}

	switch a.Access {
	case kms.AccessNo:
		return strings.TrimSpace(fmt.Sprintf("%s is now denied%s. %s", what, s.reasonOf(a.Verdict), a.Warning))
	case kms.AccessYes:
		return what + " was denied, but the policies allow it now, unless a session's own policy denies it."
	}
	return what + " was denied. The policies allow it only under a condition: " + a.Condition + "."
}

func (s *searcher) reasonOf(v kms.Verdict) string {
	if v.Statement == nil || v.Decision != "explicitDeny" {
		return ": " + v.Reason
	}
	return fmt.Sprintf(" by the statement %s of the %s %q", cmp.Or(v.StatementID, fmt.Sprint("number ", *v.Statement)),
		v.Source, s.short(v.PolicyID))
}

// differences compares a failed request with a successful one.
func differences(success, failure *record) (all []string) {
	differs := func(what string, of func(*record) string) {
		if was, is := of(success), of(failure); was != is && was != "" && is != "" {
			all = append(all, fmt.Sprintf("The %s was %s, and is now %s.", what, was, is))
		}
	}

	if !failure.isClaim() {
		differs("region", func(r *record) string { return r.AWSRegion })
		differs("resource", (*record).subject)
		if subject := failure.subject(); subject == success.subject() {
			differs("key of "+subject, func(r *record) string { return local(r.resource()) })
		}
		if len(failure.RequestParameters) > 0 {
			all = append(all, contextDifferences(success.context(), failure.context())...)
		}
	}
	differs("address", func(r *record) string { return r.SourceIPAddress })
	differs("client", func(r *record) string { return fmt.Sprintf("%.60q", r.UserAgent) })
	return all
}

func contextDifferences(was, is map[string]any) (all []string) {
	var missing, added, changed []string
	for _, key := range slices.Sorted(maps.Keys(was)) {
		if value, ok := is[key]; !ok {
			missing = append(missing, key)
		} else if fmt.Sprint(value) != fmt.Sprint(was[key]) {
			changed = append(changed, key)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(is)) {
		if _, ok := was[key]; !ok {
			added = append(added, key)
		}
	}

	say := func(how string, keys []string) {
		if len(keys) > 0 {
			all = append(all, fmt.Sprintf("The encryption context %s: %.200s.", how, strings.Join(keys, ", ")))
		}
	}
	say("no longer has these keys", missing)
	say("has new keys", added)
	say("has other values for these keys", changed)
	return all
}
