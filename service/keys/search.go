package keys

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// Limits on the work for one page of a search. They apply even if few keys match.
const (
	maxSearchWords     = 8
	maxSearchDecisions = 5000     // matching keys whose policies are evaluated
	maxSearchRead      = 32 << 20 // bytes of names, descriptions and tags
)

func checkSearchKeys(_ *gate.Request, q *kms.SearchKeysRequest) error {
	switch {
	case q.KeyState != "" && !slices.Contains(kms.KeyStates, kms.KeyState(q.KeyState)):
		return kms.Errorf(kms.CodeValidation, "The state must be one of %v.", kms.KeyStates)
	case q.KeySpec != "" && !slices.Contains(kms.KeySpecs, kms.KeySpec(q.KeySpec)):
		return kms.Errorf(kms.CodeValidation, "The spec must be one of %v.", kms.KeySpecs)
	case len(strings.Fields(q.Query)) > maxSearchWords:
		return kms.Errorf(kms.CodeValidation, "A search can have at most %d words.", maxSearchWords)
	}
	return nil
}

// searchKeys finds keys by the words of a query. It returns and matches only data that DescribeKey, ListAliases and
// ListResourceTags would show the caller. There is one side channel: words are matched before policies are evaluated. A
// slow response or a short page can therefore hint at matches among keys that the caller may not see.
func searchKeys(r *gate.Request, q *kms.SearchKeysRequest) (any, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	last, err := decryptPageToken(r, q.Marker)
	if err != nil {
		return nil, err
	}
	named, err := permitted(r.AllowAction(kms.OpListAliases.Action))
	if err != nil {
		return nil, err
	}
	if err := r.TakeTurn(); err != nil {
		return nil, err
	}
	s, decided := newSearch(r, q.Query), 0
	answer := &kms.SearchKeysAnswer{Keys: []kms.FoundKey{}}
	var keys []*catalog.Key
	finish := func() (any, error) {
		if q.Usage && len(keys) > 0 {
			return answer, addUsage(r, answer, keys)
		}
		return answer, nil
	}
	cut := func() (_ any, err error) {
		if answer.NextMarker, err = encryptPageToken(r, last); err != nil {
			return nil, err
		}
		return finish()
	}
	for k := range r.View.KeySummaries(r.Scope, last, r.LogNow()) {
		if !named {
			k.Aliases = k.Aliases[:0]
		}
		if s.bytesRead > maxSearchRead {
			return cut()
		}
		if (q.KeySpec == "" || string(k.Spec) == q.KeySpec) && (q.KeyState == "" || string(k.State) == q.KeyState) && s.matches(k, k.Labels) {
			goOn, err := r.NextItem()
			if err != nil {
				return nil, err
			}
			if decided++; decided > maxSearchDecisions || !goOn {
				return cut()
			}
			switch found, err := s.visibleResult(r, k); {
			case err != nil:
				return nil, err
			case found == nil:
			case len(answer.Keys) == cmp.Or(q.Limit, 50):
				return cut()
			default:
				answer.Keys = append(answer.Keys, *found)
				keys = append(keys, k.Key())
			}
		}
		last = k.Raw
	}
	return finish()
}

// search holds the words and buffers of one key search.
type search struct {
	words     [][]byte // in lower case
	text      []byte   // searchable text of the current key
	bytesRead int
	matchIDs  bool // whether some word could be part of a key id
}

func newSearch(r *gate.Request, query string) *search {
	s, arn := &search{}, kms.ARN(r.Partition, r.Scope, "")
	for word := range strings.FieldsSeq(strings.ToLower(query)) {
		if resource, ok := strings.CutPrefix(word, arn); ok { // Users often paste whole ARNs.
			word = strings.TrimPrefix(resource, "key/")
		}
		s.words = append(s.words, []byte(word))
		s.matchIDs = s.matchIDs || strings.Trim(word, "0123456789abcdef-mrk") == ""
	}
	return s
}

func (s *search) matches(k *catalog.KeySummary, labels string) bool {
	if len(s.words) == 0 {
		return true
	}
	text := append(s.text[:0], labels...)
	for _, name := range k.Aliases {
		text = append(append(text, ' '), name...)
	}
	if s.text = lower(text); s.matchIDs {
		s.text = k.AppendID(append(s.text, ' '))
	}
	s.bytesRead += len(s.text) + 2*len(k.Raw) // A key without any text also counts toward the limit.
	return !slices.ContainsFunc(s.words, func(word []byte) bool { return !bytes.Contains(s.text, word) })
}

// lower is like bytes.ToLower, but converts ASCII text in place.
func lower(text []byte) []byte {
	for i, c := range text {
		if c >= utf8.RuneSelf {
			return bytes.ToLower(text)
		}
		if 'A' <= c && c <= 'Z' {
			text[i] += 'a' - 'A'
		}
	}
	return text
}

// visibleResult returns the parts of a matching key that the caller may see. It returns nil if the caller may not see
// the key, or if the visible parts do not match.
func (s *search) visibleResult(r *gate.Request, g *catalog.KeySummary) (*kms.FoundKey, error) {
	k := g.Key()
	if ok, err := permitted(r.AllowKey(k, kms.OpDescribeKey.Action, "", nil)); !ok {
		return nil, err
	}
	tagged, err := hasVisibleTags(r, k)
	if err != nil || !tagged && !s.matches(g, k.Description) {
		return nil, err
	}
	found := &kms.FoundKey{KeyID: k.ID, ARN: k.ARN, KeyState: g.State, KeySpec: k.Spec, Description: k.Description,
		CreatedAt: kms.Time(k.Created), Aliases: slices.Clone(g.Aliases)}
	if tagged {
		found.Tags = sortedTags(k)
	}
	// Show the date of the key's next scheduled event. Permission for DescribeKey covers the dates of a deletion or an
	// expiry, but the date of a rotation needs permission for GetKeyRotationStatus.
	if due, event := k.DueEvent(); due != 0 && (k.Deletion != 0 || k.Rotation == nil || r.AllowKey(k, kms.OpGetKeyRotationStatus.Action, "", nil) == nil) {
		found.Due, found.DueEvent = kms.When(due), event
	}
	return found, nil
}
