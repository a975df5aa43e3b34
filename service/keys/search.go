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

// Bounds of the work for one page of a search, whatever it finds.
const (
	maxSearchWords   = 8
	maxSearchDecided = 5000     // keys that match, so that policies are asked
	maxSearchRead    = 32 << 20 // bytes of names, descriptions and tags
)

func checkSearchKeys(_ *gate.Request, q *kms.SearchKeysRequest) error {
	switch {
	case q.KeyState != "" && !slices.Contains(kms.KeyStates, kms.KeyState(q.KeyState)):
		return kms.Errorf(kms.CodeValidation, "The state must be one of %v.", kms.KeyStates)
	case q.KeySpec != "" && !slices.Contains(kms.KeySpecs, kms.KeySpec(q.KeySpec)):
		return kms.Errorf(kms.CodeValidation, "The spec must be one of %v.", kms.KeySpecs)
	case len(strings.Fields(q.Query)) > maxSearchWords:
		return kms.Errorf(kms.CodeValidation, "A search has at most %d words.", maxSearchWords)
	}
	return nil
}

// searchKeys neither shows nor finds a key by anything that DescribeKey, ListAliases and ListResourceTags would not show the caller.
// Words are matched before policies are asked, so the time that it takes, and a page that ends early, can hint at hidden keys that match.
func searchKeys(r *gate.Request, q *kms.SearchKeysRequest) (any, error) {
	if err := r.AllowAll(); err != nil {
		return nil, err
	}
	last, err := openResources(r, q.Marker)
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
	cut := func() (_ any, err error) {
		answer.NextMarker, err = sealResources(r, last)
		return answer, err
	}
	for k := range r.View.KeySummaries(r.Scope, last, r.LogNow()) {
		if !named {
			k.Aliases = k.Aliases[:0]
		}
		if s.read > maxSearchRead {
			return cut()
		}
		if (q.KeySpec == "" || string(k.Spec) == q.KeySpec) && (q.KeyState == "" || string(k.State) == q.KeyState) && s.matches(k, k.Labels) {
			goOn, err := r.NextItem()
			if err != nil {
				return nil, err
			}
			if decided++; decided > maxSearchDecided || !goOn {
				return cut()
			}
			switch found, err := s.show(r, k); {
			case err != nil:
				return nil, err
			case found == nil:
			case len(answer.Keys) == cmp.Or(q.Limit, 50):
				return cut()
			default:
				answer.Keys = append(answer.Keys, *found)
			}
		}
		last = k.Raw
	}
	return answer, nil
}

// search is the words that are looked for.
type search struct {
	words [][]byte // in lower case
	text  []byte   // of the key that is looked at
	read  int
	ids   bool // a word could be part of a key id
}

func newSearch(r *gate.Request, query string) *search {
	s, arn := &search{}, kms.ARN(r.Partition, r.Scope, "")
	for word := range strings.FieldsSeq(strings.ToLower(query)) {
		if resource, ok := strings.CutPrefix(word, arn); ok { // people paste ARNs
			word = strings.TrimPrefix(resource, "key/")
		}
		s.words = append(s.words, []byte(word))
		s.ids = s.ids || strings.Trim(word, "0123456789abcdef-mrk") == ""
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
	if s.text = lower(text); s.ids {
		s.text = k.AppendID(append(s.text, ' '))
	}
	s.read += len(s.text) + 2*len(k.Raw) // a key without any text counts, too
	return !slices.ContainsFunc(s.words, func(word []byte) bool { return !bytes.Contains(s.text, word) })
}

// lower is bytes.ToLower, in place for ASCII.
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

// show returns what the caller may see of a key that matches; nil if that is nothing, or does not match.
func (s *search) show(r *gate.Request, g *catalog.KeySummary) (*kms.FoundKey, error) {
	k := g.Key()
	if ok, err := permitted(r.AllowKey(k, kms.OpDescribeKey.Action, "", nil)); !ok {
		return nil, err
	}
	tagged, err := showsTags(r, k)
	if err != nil || !tagged && !s.matches(g, k.Description) {
		return nil, err
	}
	found := &kms.FoundKey{KeyID: k.ID, ARN: k.ARN, KeyState: g.State, KeySpec: k.Spec, Description: k.Description,
		CreatedAt: kms.Time(k.Created), Aliases: slices.Clone(g.Aliases)}
	if tagged {
		found.Tags = sortedTags(k)
	}
	// DescribeKey tells the other dates, but not that of a rotation.
	if due, event := k.DueEvent(); due != 0 && (k.Deletion != 0 || k.Rotation == nil || r.AllowKey(k, kms.OpGetKeyRotationStatus.Action, "", nil) == nil) {
		found.Due, found.DueEvent = kms.When(due), event
	}
	return found, nil
}
