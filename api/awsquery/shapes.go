package awsquery

import (
	"net/url"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

// These parts of requests and responses are shared by several operations.
type (
	userParam struct {
		UserName string `is:"required,UserName"`
	}

	// optionalUserParam is like userParam, for operations in which AWS defaults to the caller if no name is given.
	optionalUserParam struct {
		UserName *string `is:"UserName"`
	}

	groupParam struct {
		GroupName string `is:"required,GroupName"`
	}

	roleParam struct {
		RoleName string `is:"required,RoleName"`
	}

	policyParam struct {
		PolicyArn string `is:"required,ARN"`
	}

	// tag is the key and value of one tag.
	tag struct {
		Key   string `is:"required,IdentityTagKey"`
		Value string `is:"required,IdentityTagValue"`
	}

	// paging holds the paging parameters of listings that the service splits into pages.
	paging struct {
		Marker   string `is:"IdentityMarker"`
		MaxItems *int   `is:"Page1000"`
	}

	// unpaged holds the paging parameters of listings that the service returns in full. Such listings never issue a
	// marker, so any marker is rejected.
	unpaged struct {
		Marker   *string `is:"Nothing"`
		MaxItems *int    `is:"Page1000"`
	}

	// listing holds the paging parameters and the path filter of listings whose entries have a path.
	listing struct {
		PathPrefix string `is:"PathPrefix"`
		paging
	}

	listTagsResult struct {
		Tags        tagList
		IsTruncated bool
	}

	// pageEnd holds the result fields that say whether another page follows.
	pageEnd struct {
		IsTruncated bool
		Marker      string
	}
)

// identityNamer is implemented by request parameters that name a user, group or role.
type identityNamer interface{ name() string }

func (s userParam) name() string  { return s.UserName }
func (s groupParam) name() string { return s.GroupName }
func (s roleParam) name() string  { return s.RoleName }

// name returns the user name, or "" for the caller.
func (s optionalUserParam) name() string { return valueOrZero(s.UserName) }

func identityRequest[N identityNamer](s *N) *kms.IdentityRequest {
	return &kms.IdentityRequest{Name: (*s).name()}
}

func valueOrZero[T any](p *T) (v T) {
	if p != nil {
		v = *p
	}
	return v
}

func (p paging) limit() int { return valueOrZero(p.MaxItems) }

func (l *listing) request() *kms.ListRequest {
	return &kms.ListRequest{Limit: l.limit(), Marker: l.Marker}
}

// filterAndConvert selects entries with the function shown, and converts them with the function shape. As at AWS, a
// filtered page may have fewer entries than were requested.
func filterAndConvert[E, R any](entries []E, shown func(*E) bool, shape func(*E) R) []R {
	all := make([]R, 0, len(entries))
	for i := range entries {
		if shown(&entries[i]) {
			all = append(all, shape(&entries[i]))
		}
	}
	return all
}

func hasPathPrefix(prefix string) func(*kms.IdentityEntry) bool {
	return func(e *kms.IdentityEntry) bool { return strings.HasPrefix(e.Path, prefix) }
}

func keepAll[E any](*E) bool { return true }

// tagMap converts tags to the service's map form. Duplicate keys have already been rejected by tagList.check.
func tagMap(tags tagList) map[string]string {
	if len(tags) == 0 {
		return nil
	}
	all := make(map[string]string, len(tags))
	for _, t := range tags {
		all[t.Key] = t.Value
	}
	return all
}

type tagList []tag

// check rejects duplicate tag keys, because converting them to a map would lose a tag.
func (l tagList) check() error {
	seen := make(map[string]bool, len(l))
	for _, t := range l {
		key := strings.ToLower(t.Key)
		if seen[key] {
			return kms.Errorf(kms.CodeInvalidTag, "Duplicate tag keys found. Please note that Tag keys are case insensitive.")
		}
		seen[key] = true
	}
	return nil
}

// tagsOf converts tags to AWS's list form, sorted by key. It returns nil if there are no tags.
func tagsOf(tags map[string]string) *tagList {
	if len(tags) == 0 {
		return nil
	}
	all := make(tagList, 0, len(tags))
	for _, key := range sortedKeys(tags) {
		all = append(all, tag{key, tags[key]})
	}
	return &all
}

// allTags is like tagsOf, but returns the list by value, for responses that include the list even if it is empty.
func allTags(tags map[string]string) tagList { return valueOrZero(tagsOf(tags)) }

// document is a policy document as IAM returns it, percent-encoded according to RFC 3986.
type document string

func documentOf(text string) document {
	return document(strings.ReplaceAll(url.QueryEscape(text), "+", "%20"))
}

type (
	boundary struct {
		PermissionsBoundaryType string
		PermissionsBoundaryArn  string
	}

	userShape struct {
		Path                string
		UserName            string
		UserId              string
		Arn                 string
		CreateDate          time.Time
		PermissionsBoundary *boundary
		Tags                *tagList
	}

	groupShape struct {
		Path       string
		GroupName  string
		GroupId    string
		Arn        string
		CreateDate time.Time
	}

	roleShape struct {
		Path                     string
		RoleName                 string
		RoleId                   string
		Arn                      string
		CreateDate               time.Time
		AssumeRolePolicyDocument document
		Description              string
		MaxSessionDuration       int
		PermissionsBoundary      *boundary
		Tags                     *tagList
	}
)

func boundaryOf(arn string) *boundary {
	if arn == "" {
		return nil
	}
	return &boundary{"PermissionsBoundaryPolicy", arn}
}

func userOf(e *kms.IdentityEntry) userShape {
	u := listedUser(e)
	u.PermissionsBoundary, u.Tags = boundaryOf(e.PermissionsBoundary), tagsOf(e.Tags)
	return u
}

// listedUser returns a user as listings show it, without its permissions boundary and tags.
func listedUser(e *kms.IdentityEntry) userShape {
	return userShape{Path: e.Path, UserName: e.Name, UserId: e.ID, Arn: e.ARN, CreateDate: e.CreatedAt}
}

func groupOf(e *kms.IdentityEntry) groupShape {
	return groupShape{Path: e.Path, GroupName: e.Name, GroupId: e.ID, Arn: e.ARN, CreateDate: e.CreatedAt}
}

func roleOf(e *kms.IdentityEntry) roleShape {
	r := listedRole(e)
	r.PermissionsBoundary, r.Tags = boundaryOf(e.PermissionsBoundary), tagsOf(e.Tags)
	return r
}

func listedRole(e *kms.IdentityEntry) roleShape {
	return roleShape{Path: e.Path, RoleName: e.Name, RoleId: e.ID, Arn: e.ARN, CreateDate: e.CreatedAt,
		AssumeRolePolicyDocument: documentOf(e.AssumeRolePolicyDocument), Description: e.Description, MaxSessionDuration: e.MaxSessionDuration}
}

func pageEndOf(marker string) pageEnd { return pageEnd{marker != "", marker} }
