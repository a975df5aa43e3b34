package keys

import (
	"cmp"
	"encoding/base64"
	"errors"
	"math"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/paging"
	"github.com/lockstep-kms/lockstep/service/validate"
)

// Limits on the work for one page of getResources. They apply even if few keys match.
const (
	maxResourcesScanned  = 1000 // keys examined
	maxResourceDecisions = 100  // checks of whether the caller may list a key's tags, which can be slow
)

// pageTokenPurpose labels the encrypted page tokens of getResources and searchKeys, so that a token of another kind is
// not accepted as one. The tokens are encrypted because a page may end at a key that the caller must not learn about.
const pageTokenPurpose = "resources"

func checkGetResources(r *gate.Request, q *kms.GetResourcesRequest) error {
	if len(q.ResourceARNList) > 0 && (len(q.TagFilters) > 0 || len(q.ResourceTypeFilters) > 0 || q.ResourcesPerPage != 0 || q.TagsPerPage != 0 || q.PaginationToken != "") {
		return kms.Errorf(kms.CodeValidation, "A list of ARNs cannot be combined with filters or pagination.")
	}
	for _, arn := range q.ResourceARNList {
		if err := validate.Named("ResourceARN").CheckText("resourceARNList", arn); err != nil {
			return err
		}
		if !strings.HasPrefix(arn, "arn:") {
			return kms.Errorf(kms.CodeValidation, "%s is not an ARN.", kms.Printable(arn))
		}
	}
	return parseTagFilters(r, q.TagFilters)
}

func parseTagFilters(r *gate.Request, filters []kms.TagFilter) error {
	var entries []audit.Pair
	for _, f := range filters {
		if err := validate.Named("TagKey").CheckText("tagFilters", f.Key); err != nil {
			return err
		}
		if err := validate.Named("FilterValues").CheckLength("tagFilters", len(f.Values)); err != nil {
			return err
		}
		for _, value := range f.Values {
			if err := validate.Named("TagValue").CheckText("tagFilters", value); err != nil {
				return err
			}
		}
		entries = append(entries, audit.Members("", audit.Pair{Key: "key", Value: f.Key}, audit.List("values", f.Values)))
	}
	r.NoteEntries("tagFilters", entries)
	return nil
}

// getResources lists the tagged keys in the caller's account and the call's region. It leaves out keys whose tags the
// caller may not list, so it reveals nothing that ListResourceTags would not.
func getResources(r *gate.Request, q *kms.GetResourcesRequest) (any, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	if len(q.ResourceARNList) > 0 {
		return listedResources(r, q.ResourceARNList)
	}
	last, err := decryptPageToken(r, q.PaginationToken)
	if err != nil {
		return nil, err
	}
	answer := &kms.GetResourcesAnswer{ResourceTagMappingList: []kms.ResourceTagMapping{}}
	if !typesIncludeKeys(q.ResourceTypeFilters) {
		return answer, nil
	}
	limit, tags := q.ResourcesPerPage, q.TagsPerPage
	if limit == 0 {
		limit = 50
	}
	if tags == 0 {
		tags = math.MaxInt
	}
	more, decided := false, 0
	for n, k := range r.View.Keys(r.Scope, last, maxResourcesScanned+1) {
		if n == maxResourcesScanned {
			more = true
			break
		}
		if len(k.Tags) > 0 && matches(q.TagFilters, k.Tags) {
			goOn, err := r.NextItem()
			if err != nil {
				return nil, err
			}
			if decided++; decided > maxResourceDecisions || !goOn {
				more = true
				break
			}
			shown, err := hasVisibleTags(r, k)
			if err != nil {
				return nil, err
			}
			if shown {
				if len(answer.ResourceTagMappingList) == limit || len(k.Tags) > tags {
					more = true
					break
				}
				tags -= len(k.Tags)
				answer.ResourceTagMappingList = append(answer.ResourceTagMappingList, tagMapping(k))
			}
		}
		last = k.Raw
	}
	if more {
		if answer.PaginationToken, err = encryptPageToken(r, last); err != nil {
			return nil, err
		}
	}
	return answer, nil
}

// encryptPageToken returns an encrypted page token. The next page starts after the key with the given id.
func encryptPageToken(r *gate.Request, last [16]byte) (string, error) {
	token, err := r.View.SealToken(pageTokenPurpose, []byte(r.Scope.Account+r.Scope.Region), last[:])
	return base64.RawURLEncoding.EncodeToString(token), err
}

// decryptPageToken decrypts a page token. An empty token means the start of the list.
func decryptPageToken(r *gate.Request, token string) (last [16]byte, err error) {
	if token == "" {
		return last, nil
	}
	raw, err := base64.RawURLEncoding.Strict().DecodeString(token)
	if err != nil {
		return last, paging.ErrMarker()
	}
	plain, err := r.View.OpenToken(pageTokenPurpose, []byte(r.Scope.Account+r.Scope.Region), raw)
	if errors.Is(err, seal.ErrOpen) || err == nil && copy(last[:], plain) != len(last) {
		err = paging.ErrMarker()
	}
	return last, err
}

// listedResources serves a GetResources request that lists ARNs. It returns only the listed keys that getResources
// would also return.
func listedResources(r *gate.Request, arns []string) (any, error) {
	answer := &kms.GetResourcesAnswer{ResourceTagMappingList: []kms.ResourceTagMapping{}}
	for _, arn := range slices.Compact(slices.Sorted(slices.Values(arns))) {
		if goOn, err := r.NextItem(); err != nil || !goOn {
			return nil, cmp.Or(err, gate.ErrPolicyTooExpensive())
		}
		ref, err := r.ParseKey(arn)
		if err != nil || ref.ID == "" || ref.Scope.Account != r.Scope.Account {
			continue
		}
		k, _, err := r.LookUp(r.Scope, ref)
		if errors.Is(err, catalog.ErrNotFound) {
			continue
		}
		if err != nil {
			return nil, err
		}
		shown, err := hasVisibleTags(r, k)
		if err != nil {
			return nil, err
		}
		if shown {
			answer.ResourceTagMappingList = append(answer.ResourceTagMappingList, tagMapping(k))
		}
	}
	return answer, nil
}

// typesIncludeKeys reports whether the resource type filters, each of the form "service" or "service:type", include KMS
// keys.
func typesIncludeKeys(types []string) bool {
	return len(types) == 0 || slices.Contains(types, "kms") || slices.Contains(types, "kms:key")
}

// matches reports whether every filter matches one of the tags.
func matches(filters []kms.TagFilter, tags map[string]string) bool {
	for _, f := range filters {
		value, ok := tags[f.Key]
		if !ok || len(f.Values) > 0 && !slices.Contains(f.Values, value) {
			return false
		}
	}
	return true
}

// hasVisibleTags reports whether the key has tags that the caller may list. A key whose policy is too expensive to
// evaluate is hidden, so that it does not prevent other keys from being listed.
func hasVisibleTags(r *gate.Request, k *catalog.Key) (bool, error) {
	if len(k.Tags) == 0 {
		return false, nil
	}
	return permitted(r.AllowKey(k, kms.OpListResourceTags.Action, "", nil))
}

// permitted converts an authorization error into a boolean, so that a listing can skip refused keys instead of failing.
func permitted(err error) (bool, error) {
	if code := kms.CodeOf(err); code == kms.CodeAccessDenied || code == kms.CodeLimitExceeded {
		return false, nil
	}
	return err == nil, err
}

func tagMapping(k *catalog.Key) kms.ResourceTagMapping {
	return kms.ResourceTagMapping{ResourceARN: k.ARN, Tags: sortedTags(k)}
}
