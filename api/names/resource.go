package names

import (
	"fmt"
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
)

// AuditResource replaces the resource name of an audit search with an ARN, so that all pages are about the same
// resource. The node resolves the name, except that of a deleted alias. A key moves to q.KeyID, which every release
// supports. The result is nil if the node was not asked or cannot tell. Call it before Trail.
func (r *Resolver) AuditResource(q *kms.LookupEventsRequest) (*kms.AuditResource, error) {
	typed := q.Resource
	useKey := func(key string) {
		q.KeyID = key
		q.Resource = ""
	}
	parts := strings.SplitN(typed, ":", 6)
	switch {
	case typed == "":
		return nil, nil
	case isARN(typed) && (len(parts) < 6 || parts[2] == "kms"), strings.HasPrefix(typed, kms.AliasPrefix),
		strings.HasPrefix(typed, kms.KeyStorePrefix) && !strings.Contains(typed, "/"):
		useKey(typed)
		return nil, nil
	}
	// The period is empty, because only the resource is wanted.
	page, err := Call[kms.LookupEventsAnswer](r, kms.OpLookupEvents,
		&kms.LookupEventsRequest{Resource: typed, StartTime: "9999-01-01T00:00:00Z"})
	switch {
	case err == nil && page.Resource == nil:
		return nil, kms.Errorf(kms.CodeUnsupported, "The node did not resolve the name. Use an upgraded node.")
	case err != nil && !isMissing(err):
		return nil, err
	case err == nil && page.Resource.Type == kms.AuditResourceKey:
		useKey(page.Resource.ARN)
		return page.Resource, nil
	}
	if alias := Key(typed); !isARN(typed) && strings.HasPrefix(alias, kms.AliasPrefix) {
		// The node has ruled out an existing alias. Asking again would put a refusal into the audit log.
		switch key, noAlias := r.formerKey(alias, kms.Errorf(kms.CodeNotFound, "There is no such alias.")); {
		case noAlias == nil && err != nil:
			useKey(key)
			return nil, nil
		case noAlias == nil:
			useKey(key)
			return &kms.AuditResource{ARN: key, Type: kms.AuditResourceKey, Notes: []string{fmt.Sprintf(
				"The name was an alias of this key. It also matches a %s, which is not included. To search for that "+
					"instead, use %s",
				page.Resource.Type, page.Resource.ARN)}}, nil
		case !isMissing(noAlias):
			return nil, noAlias
		}
	}
	if err != nil {
		return nil, err
	}
	q.Resource = page.Resource.ARN
	return page.Resource, nil
}
