package oidc

import "strings"

// SessionTags holds the tags that an issuer requests for the sessions of a token. As in AWS STS, they are read from the
// claim https://aws.amazon.com/tags, either nested or flattened into claims whose names start with that URL.
// https://docs.aws.amazon.com/IAM/latest/UserGuide/id_session-tags.html
type SessionTags struct {
	Tags       map[string]string
	Transitive []string // keys of the tags that pass on when the session assumes another role
	// Malformed is the first claim name, in sort order, whose value is invalid, or "" if there is none. A tag must have
	// exactly one string value.
	Malformed string
}

const (
	tagsClaim      = "https://aws.amazon.com/tags"
	principalTags  = tagsClaim + "/principal_tags/"
	transitiveKeys = tagsClaim + "/transitive_tag_keys"
)

// readTags returns the session tags of a token, or nil if it has none.
func (t *token) readTags() *SessionTags {
	s := &SessionTags{Tags: map[string]string{}}
	for name, value := range t.claims {
		if strings.HasPrefix(name, tagsClaim) {
			s.read(name, value)
		}
	}
	if len(s.Tags) == 0 && len(s.Transitive) == 0 && s.Malformed == "" {
		return nil
	}
	return s
}

func (s *SessionTags) read(name string, value any) {
	if object, ok := value.(map[string]any); ok {
		for inner, value := range object {
			s.read(name+"/"+inner, value)
		}
		return
	}
	key, tag := strings.CutPrefix(name, principalTags)
	list, ok := stringList(value)
	switch {
	case value == nil: // A null value counts as absent.
	case tag && ok && len(list) == 1:
		s.Tags[key] = list[0]
	case name == transitiveKeys && ok:
		s.Transitive = list
	case (tag || name == transitiveKeys) && (s.Malformed == "" || name < s.Malformed):
		s.Malformed = name
	}
}
