package names

import (
	"fmt"
	"strings"

	"github.com/lockstep-kms/lockstep/internal/phrase"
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
	older := phrase.IsOlderNode(err, phrase.UnknownParameter) || err == nil && page.Resource == nil
	switch {
	case older:
		err = kms.Errorf(kms.CodeNotFound, "There is no key %s, and the server runs a release that cannot search "+
			"for secrets or folders. Upgrade it, or use an upgraded node.", kms.Printable(typed))
		if _, notKey := kms.ParseKeyRef(strings.TrimPrefix(typed, "key/")); notKey == nil ||
			isARN(typed) && parts[2] == "kmip" {
			useKey(typed)
			return nil, nil
		}
	case err != nil && !isMissing(err):
		return nil, err
	case err == nil && page.Resource.Type == kms.AuditResourceKey:
		useKey(page.Resource.ARN)
		return page.Resource, nil
	}
	if alias := Key(typed); !isARN(typed) && strings.HasPrefix(alias, kms.AliasPrefix) {
		find := r.recordedKey
		if !older { // The node has ruled out an existing alias. Asking again would put a refusal into the audit log.
			find = func(alias string) (string, error) {
				return r.formerKey(alias, kms.Errorf(kms.CodeNotFound, "There is no such alias."))
			}
		}
		switch key, noAlias := find(alias); {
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
