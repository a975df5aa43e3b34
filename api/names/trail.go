package names

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"path"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/internal/listing"
	"github.com/lockstep-kms/lockstep/kms"
)

// HeadEvent is the name of the records that sign the trail. People are shown them only when they ask.
const HeadEvent = "AuditHead"

// Operations lists the operations that people may look for in the trail.
var Operations = kms.AllOperations()

// Trail resolves the names in a search of the audit trail. The trail itself tells what a deleted name stood for.
func (r *Resolver) Trail(q *kms.LookupEventsRequest) (err error) {
	for _, o := range Operations {
		service, _, _ := strings.Cut(o.Action, ":")
		if Alike(strings.TrimPrefix(q.EventName, service+":"), o.Name) ||
			service == "kmip" && q.EventName == o.Action {
			q.EventName = o.Name
		}
	}
	for _, code := range kms.Codes() {
		if Alike(strings.TrimSuffix(q.ErrorCode, "Exception"), string(code)) {
			q.ErrorCode = string(code)
		}
	}
	if !strings.HasPrefix(q.KeyID, kms.KeyStorePrefix) {
		if q.KeyID, err = r.recordedKey(Key(q.KeyID)); err != nil {
			return err
		}
	}
	if subject, ok := strings.CutPrefix(q.Principal, "subject/"); ok && subject != "" {
		q.Principal = subject
		return nil
	}
	if q.Principal == "" || strings.Contains(q.Principal, ":") || IsAccount(q.Principal) || isID(q.Principal) {
		return nil
	}
	return r.recordedPrincipal(q)
}

// isID reports whether a text has the form of the id of an access key, user or role.
func isID(typed string) bool {
	return len(typed) >= 20 && slices.Contains([]string{"AKIA", "ASIA", "AIDA", "AROA"}, typed[:4])
}

// Doubts returns sentences about the filters of a search that found nothing, where a slip may be the cause.
func Doubts(q *kms.LookupEventsRequest) (all []string) {
	known := slices.ContainsFunc(Operations, func(o *kms.Operation) bool { return o.Name == q.EventName })
	if q.EventName != "" && !known {
		all = append(all, fmt.Sprintf("%.60q is not a known operation. Check the spelling of the event name.",
			q.EventName))
	}
	if who := cmp.Or(q.Principal, q.UserName); who != "" {
		all = append(all, fmt.Sprintf("The search used the principal %.200q.", who))
	}
	if q.ErrorCode != "" && !slices.Contains(kms.Codes(), kms.Code(q.ErrorCode)) {
		all = append(all, fmt.Sprintf("%.60q is not an error code, such as access_denied.", q.ErrorCode))
	}
	if _, err := netip.ParseAddr(q.SourceIPAddress); q.SourceIPAddress != "" && err != nil {
		all = append(all, fmt.Sprintf("%.60q is not a single IP address.", q.SourceIPAddress))
	}
	return all
}

// recordedKey returns the key that an alias had when it was deleted, or else its argument.
func (r *Resolver) recordedKey(key string) (string, error) {
	if !strings.HasPrefix(key, kms.AliasPrefix) {
		return key, nil
	}
	_, missing := r.occurs(kms.LookupEventsRequest{KeyID: key})
	if !isMissing(missing) {
		return key, missing
	}
	return r.formerKey(key, missing)
}

// formerKey returns the key of a deleted alias, or the error missing if the audit log has no such alias.
func (r *Resolver) formerKey(key string, missing error) (string, error) {
	// An alias that ended with its key has no record of a deletion.
	for _, op := range []*kms.Operation{kms.OpDeleteAlias, kms.OpUpdateAlias, kms.OpCreateAlias, kms.OpCreateKey} {
		arns, err := r.resourcesOf(op, func(alias, arn string) bool {
			return alias == key && strings.Contains(arn, ":key/")
		})
		switch {
		case err != nil:
			return "", err
		case len(arns) > 1:
			return "", errAmbiguous(key, arns)
		case len(arns) == 1:
			return arns[0], nil
		}
	}
	return "", missing
}

func (r *Resolver) recordedPrincipal(q *kms.LookupEventsRequest) (err error) {
	typed := q.Principal
	nouns := []string{"user", "role"}
	name := typed
	if noun, rest, qualified := strings.Cut(typed, "/"); strings.Contains(rest, "/") &&
		(noun == "assumed-role" || slices.Contains(nouns, noun)) {
		q.Principal, err = r.arn(typed)
		return err
	} else if qualified && slices.Contains(nouns, noun) {
		nouns = []string{noun}
		name = rest
	}
	switch arns, err := r.everNamed(name, nouns); {
	case err != nil:
		return err
	case len(arns) > 1:
		return errAmbiguous(typed, arns)
	case len(arns) == 1:
		q.Principal = arns[0]
		return nil
	}
	if people, _, _ := r.federatedNamed(typed); len(people) > 0 && isName(typed) {
		q.Principal, q.UserName = "", typed // This filter also finds the records that predate origins.
		return nil
	}
	if found, err := r.occurs(kms.LookupEventsRequest{Principal: typed}); found || err != nil {
		return err
	}
	// A search by a session's name reads every record. So that a slip does not start one, the name must be a mail
	// address or occur in the first page.
	q.Principal = ""
	q.UserName = kms.SessionName(typed)
	if strings.Contains(typed, "@") && name == typed {
		return nil
	}
	if found, err := r.occurs(*q); found || err != nil {
		return err
	}
	q.Principal = typed
	q.UserName = ""
	return UnknownCallerError{kms.Errorf(kms.CodeNotFound, "No user, role or caller %s was found. Specify a user, a "+
		"role, an email address, an access key ID or an ARN.", kms.Printable(typed))}
}

// UnknownCallerError is returned by Trail for a principal that it cannot resolve. The search is still valid, and has
// the principal as it was typed.
type UnknownCallerError struct{ error }

// Unwrap returns the *kms.Error.
func (e UnknownCallerError) Unwrap() error { return e.error }

// everNamed returns the ARNs of the users or roles that have or had a name.
func (r *Resolver) everNamed(name string, nouns []string) ([]string, error) {
	if !isName(name) {
		return nil, nil
	}
	arns, hidden, err := r.existing(name, nouns...)
	if err != nil {
		return nil, err
	}
	deletions := map[string]*kms.Operation{"user": kms.OpDeleteUser, "role": kms.OpDeleteRole}
	for _, noun := range nouns {
		deleted, err := r.resourcesOf(deletions[noun], func(_, arn string) bool {
			return strings.EqualFold(path.Base(arn), name)
		})
		if err != nil {
			return nil, err
		}
		arns = append(arns, deleted...)
		if !hidden && len(arns) > 0 {
			continue
		}
		plain, _ := r.arn(noun + "/" + name) // The account is known by now.
		found, err := r.occurs(kms.LookupEventsRequest{Principal: plain})
		if err != nil {
			return nil, err
		}
		if found {
			arns = append(arns, plain)
		}
	}
	slices.Sort(arns)
	return slices.Compact(arns), nil
}

// occurs reports whether the first page of a search has a record.
func (r *Resolver) occurs(q kms.LookupEventsRequest) (bool, error) {
	q.Limit = 1
	q.Marker = ""
	page, err := Call[kms.LookupEventsAnswer](r, kms.OpLookupEvents, &q)
	return err == nil && len(page.Events) > 0, err
}

// maxNamePages bounds the search for a deleted name. What was deleted earlier must be named by its ARN or id.
const maxNamePages = 10

// resourcesOf returns the wanted resources of an operation's successful calls in the caller's account.
func (r *Resolver) resourcesOf(op *kms.Operation, wanted func(alias, arn string) bool) (arns []string, err error) {
	_, account, err := r.Home()
	if err != nil {
		return nil, err
	}
	q := &kms.LookupEventsRequest{EventName: op.Name, AccountID: account, Limit: 200}
	search := func() (*kms.LookupEventsAnswer, error) { return Call[kms.LookupEventsAnswer](r, kms.OpLookupEvents, q) }
	next := func(page *kms.LookupEventsAnswer) string { return page.NextMarker }
	pages := 0
	for page, err := range listing.Pages(&q.Marker, next, search) {
		if err != nil {
			return nil, err
		}
		for _, line := range page.Events {
			var e struct {
				ErrorCode         string
				RequestParameters struct{ AliasName string }
				Resources         []struct{ ARN string }
			}
			if json.Unmarshal(line, &e) != nil || e.ErrorCode != "" && e.ErrorCode != string(kms.CodeOutcomeUnknown) {
				continue
			}
			for _, one := range e.Resources {
				if wanted(e.RequestParameters.AliasName, one.ARN) && !slices.Contains(arns, one.ARN) {
					arns = append(arns, one.ARN)
				}
			}
		}
		if pages++; pages == maxNamePages {
			break
		}
	}
	return arns, nil
}
