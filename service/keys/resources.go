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

// Bounds of the work for one page of getResources, whatever it finds: how many keys it looks at, and how many decisions it makes on the right to
// a key's tags, which can be expensive.
const (
	maxLookedThrough = 1000
	maxDecided       = 100
)

// resourcesPurpose is the purpose of the tokens of its pages. Tokens are sealed, since a page may end at a key that the caller must not learn
// about.
const resourcesPurpose = "resources"

func checkGetResources(r *gate.Request, q *kms.GetResourcesRequest) error {
	if len(q.ResourceARNList) > 0 && (len(q.TagFilters) > 0 || len(q.ResourceTypeFilters) > 0 || q.ResourcesPerPage != 0 || q.TagsPerPage != 0 || q.PaginationToken != "") {
		return kms.Errorf(kms.CodeValidation, "A list of ARNs stands alone: leave out the filters and the paging.")
	}
	for _, arn := range q.ResourceARNList {
		if err := validate.Named("ResourceARN").Refuse("resourceARNList", arn); err != nil {
			return err
		}
		if !strings.HasPrefix(arn, "arn:") {
			return kms.Errorf(kms.CodeValidation, "%s is not an ARN.", kms.Printable(arn))
		}
	}
	return takeTagFilters(r, q.TagFilters)
}

func takeTagFilters(r *gate.Request, filters []kms.TagFilter) error {
	var entries []audit.Pair
	for _, f := range filters {
		if err := validate.Named("TagKey").Refuse("tagFilters", f.Key); err != nil {
			return err
		}
		if err := validate.Named("FilterValues").Length("tagFilters", len(f.Values)); err != nil {
			return err
		}
		for _, value := range f.Values {
			if err := validate.Named("TagValue").Refuse("tagFilters", value); err != nil {
				return err
			}
		}
		entries = append(entries, audit.Members("", audit.Pair{Key: "key", Value: f.Key}, audit.List("values", f.Values)))
	}
	r.NoteEntries("tagFilters", entries)
	return nil
}

// getResources answers the tagged keys of the caller's account and the call's region whose tags the caller may list:
// the right to call it shows nothing that ListResourceTags would not.
func getResources(r *gate.Request, q *kms.GetResourcesRequest) (any, error) {
	if err := r.AllowAll(); err != nil {
		return nil, err
	}
	if len(q.ResourceARNList) > 0 {
		return listedResources(r, q.ResourceARNList)
	}
	last, err := openResources(r, q.PaginationToken)
	if err != nil {
		return nil, err
	}
	answer := &kms.GetResourcesAnswer{ResourceTagMappingList: []kms.ResourceTagMapping{}}
	if !namesKeys(q.ResourceTypeFilters) {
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
	for n, k := range r.View.Keys(r.Scope, last, maxLookedThrough+1) {
		if n == maxLookedThrough {
			more = true
			break
		}
		if len(k.Tags) > 0 && matches(q.TagFilters, k.Tags) {
			goOn, err := r.NextItem()
			if err != nil {
				return nil, err
			}
			if decided++; decided > maxDecided || !goOn {
				more = true
				break
			}
			shown, err := showsTags(r, k)
			if err != nil {
				return nil, err
			}
			if shown {
				if len(answer.ResourceTagMappingList) == limit || len(k.Tags) > tags {
					more = true
					break
				}
				tags -= len(k.Tags)
				answer.ResourceTagMappingList = append(answer.ResourceTagMappingList, mapping(k))
			}
		}
		last = k.Raw
	}
	if more {
		if answer.PaginationToken, err = sealResources(r, last); err != nil {
			return nil, err
		}
	}
	return answer, nil
}

// sealResources returns the token behind which getResources goes on after a key.
func sealResources(r *gate.Request, last [16]byte) (string, error) {
	token, err := r.View.SealToken(resourcesPurpose, []byte(r.Scope.Account+r.Scope.Region), last[:])
	return base64.RawURLEncoding.EncodeToString(token), err
}

// openResources reads a token; the empty one is before everything.
func openResources(r *gate.Request, token string) (last [16]byte, err error) {
	if token == "" {
		return last, nil
	}
	raw, err := base64.RawURLEncoding.Strict().DecodeString(token)
	if err != nil {
		return last, paging.ErrMarker()
	}
	plain, err := r.View.OpenToken(resourcesPurpose, []byte(r.Scope.Account+r.Scope.Region), raw)
	if errors.Is(err, seal.ErrOpen) || err == nil && copy(last[:], plain) != len(last) {
		err = paging.ErrMarker()
	}
	return last, err
}

// listedResources answers those of the ARNs that are keys which getResources would answer too.
func listedResources(r *gate.Request, arns []string) (any, error) {
	answer := &kms.GetResourcesAnswer{ResourceTagMappingList: []kms.ResourceTagMapping{}}
	for _, arn := range slices.Compact(slices.Sorted(slices.Values(arns))) {
		if goOn, err := r.NextItem(); err != nil || !goOn {
			return nil, cmp.Or(err, gate.ErrWork())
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
		shown, err := showsTags(r, k)
		if err != nil {
			return nil, err
		}
		if shown {
			answer.ResourceTagMappingList = append(answer.ResourceTagMappingList, mapping(k))
		}
	}
	return answer, nil
}

// namesKeys reports whether the resource types, each "service" or "service:type", have keys among them.
func namesKeys(types []string) bool {
	return len(types) == 0 || slices.Contains(types, "kms") || slices.Contains(types, "kms:key")
}

// matches reports whether every filter finds a tag.
func matches(filters []kms.TagFilter, tags map[string]string) bool {
	for _, f := range filters {
		value, ok := tags[f.Key]
		if !ok || len(f.Values) > 0 && !slices.Contains(f.Values, value) {
			return false
		}
	}
	return true
}

// showsTags reports whether the key has tags that the caller may list. One whose policy takes too much work is not shown: it must not
// keep the others from being listed.
func showsTags(r *gate.Request, k *catalog.Key) (bool, error) {
	if len(k.Tags) == 0 {
		return false, nil
	}
	return permitted(r.AllowKey(k, kms.OpListResourceTags.Action, "", nil))
}

// permitted takes a refusal for a no, so that a listing leaves out what is refused.
func permitted(err error) (bool, error) {
	if code := kms.CodeOf(err); code == kms.CodeAccessDenied || code == kms.CodeLimitExceeded {
		return false, nil
	}
	return err == nil, err
}

func mapping(k *catalog.Key) kms.ResourceTagMapping {
	return kms.ResourceTagMapping{ResourceARN: k.ARN, Tags: sortedTags(k)}
}
