package callers

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/names"
	"github.com/lockstep-kms/lockstep/kms"
)

// record is an audit record.
type record struct {
	names.Record
	RequestParameters map[string]any
}

func (r *record) claim() names.Claim { return r.AdditionalEventData.ClaimedIdentity }

// isClaim reports whether the request was not authenticated. Anyone could have sent it, unless it has a disabledKey.
func (r *record) isClaim() bool { return r.claim().ARN != "" || r.UserIdentity.Type == "Unknown" }

// disabledKey returns the ID of the access key that the request was refused for although its secret was correct, or "".
func (r *record) disabledKey() string {
	if !r.isClaim() {
		return ""
	}
	return r.UserIdentity.AccessKeyID
}

func (r *record) isLogin() bool { return r.EventName == kms.OpAssumeRoleWithWebIdentity.Name }

// caller returns the ARN of the user or role, or "" if the record names none.
func (r *record) caller() string {
	if r.isLogin() && r.ErrorCode == "" {
		return r.resource()
	}
	return cmp.Or(r.claim().ARN, r.UserIdentity.SessionContext.SessionIssuer.ARN, r.UserIdentity.ARN)
}

func (r *record) parameter(name string) string {
	text, _ := r.RequestParameters[name].(string)
	return text
}

func (r *record) reason() string { return r.AdditionalEventData.ErrorReason }

func (r *record) api() string { return cmp.Or(r.AdditionalEventData.Door, "unknown") }

// hasFailedItems reports whether the record is that of a batch that succeeded only in part.
func (r *record) hasFailedItems() bool {
	failed, _ := r.RequestParameters["failed"].(float64)
	return failed > 0 && r.ErrorCode == ""
}

func (r *record) resource() string {
	if len(r.Resources) == 0 {
		return ""
	}
	return r.Resources[0].ARN
}

// key returns the key that an action of the call needs.
func (r *record) key(action string) string {
	if action == "kms:ReEncryptTo" && len(r.Resources) > 1 {
		return r.Resources[1].ARN
	}
	return r.resource()
}

func (r *record) isAboutSecret() bool { return strings.HasPrefix(local(r.resource()), "secret/") }

// subject returns what the caller asked for, in a form that survives a moved alias and a change of region.
func (r *record) subject() string {
	if key := local(r.parameter("keyId")); strings.HasPrefix(key, kms.AliasPrefix) || r.resource() == "" {
		return key
	}
	return local(r.resource())
}

func (r *record) context() map[string]any {
	pairs, _ := r.RequestParameters["encryptionContext"].(map[string]any)
	return pairs
}

// isAfter orders records by time, and within a millisecond by their place in the node's log.
func (r *record) isAfter(other *record) bool {
	return cmp.Or(r.EventTime.Compare(other.EventTime),
		cmp.Compare(r.AdditionalEventData.Seq, other.AdditionalEventData.Seq)) > 0
}

// compareState orders records by the state that they saw or left. Unlike their times, that does not depend on clocks.
func (r *record) compareState(other *record) int {
	var a, b [2]uint64
	_, _ = fmt.Sscanf(r.AdditionalEventData.Index, "%d.%d", &a[0], &a[1]) // A record without an index comes first.
	_, _ = fmt.Sscanf(other.AdditionalEventData.Index, "%d.%d", &b[0], &b[1])
	return slices.Compare(a[:], b[:])
}

// routineErrors are answers that a working application expects.
var routineErrors = []kms.Code{kms.CodeAlreadyExists, kms.CodeConflict, kms.CodeDryRun, kms.CodeIndexNotReached,
	kms.CodeInvalidSignature, kms.CodeInvalidMac, kms.CodeApprovalRequired, kms.CodeOutcomeUnknown}

// isRoutine reports whether a failure is part of normal work, or is one that clients retry on another node.
func (r *record) isRoutine() bool {
	failedCheckAndSet := r.reason() == kms.ReasonCheckAndSet
	nameLookup := r.EventName == kms.OpGetUser.Name || r.EventName == kms.OpGetRole.Name
	damaged := r.ErrorCode == kms.CodeUnavailable && r.resource() != ""
	return failedCheckAndSet || slices.Contains(routineErrors, r.ErrorCode) ||
		(nameLookup && r.ErrorCode == kms.CodeNotFound) ||
		(r.ErrorCode.Class() == kms.ClassUnavailable && !damaged) || r.AdditionalEventData.Door == kms.ConsoleDoor
}

// mayBeProbe reports whether the call asked for a secret that does not exist, which many applications expect.
func (r *record) mayBeProbe() bool { return r.ErrorCode == kms.CodeNotFound && r.isAboutSecret() }

// splitARN returns the account and the resource of an ARN. Other text is taken for a resource.
func splitARN(arn string) (account, resource string) {
	parts := names.SplitARN(arn)
	return parts.AccountID, parts.Resource
}

func local(arn string) string {
	_, resource := splitARN(arn)
	return resource
}

// stamp formats a time for people.
func stamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }
