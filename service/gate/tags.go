package gate

import (
	"reflect"
	"strings"
	"unicode/utf8"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/validate"
)

// Limits on the number of tags and on the length of their keys and values in characters.
var (
	MaxTags     = validate.Named("Tags").Max
	maxTagKey   = validate.Named("TagKey").Max
	maxTagValue = validate.Named("TagValue").Max
)

func parseTags(r *Request, m *validate.Field, v reflect.Value) error {
	tags := v.Interface().(map[string]string)
	if len(tags) == 0 {
		return validate.Refusal(m.Name, "not be null")
	}
	if err := CheckTags(tags); err != nil {
		return err
	}
	r.NoteMap(m.Name, tags)
	return nil
}

func parseTagKeys(r *Request, m *validate.Field, v reflect.Value) error {
	keys := v.Interface().([]string)
	if err := (&validate.Shape{Min: 1, Max: MaxTags}).CheckLength(m.Name, len(keys)); err != nil {
		return err
	}
	for _, key := range keys {
		if err := checkTagKey(key); err != nil {
			return err
		}
	}
	NoteList(r, m.Name, keys)
	return nil
}

// CheckTags validates tags against the rules that apply to every resource.
func CheckTags(tags map[string]string) error {
	if len(tags) > MaxTags {
		return kms.Errorf(kms.CodeInvalidTag, "Too many tags")
	}
	if err := CheckTagKeyCase(tags); err != nil {
		return err
	}
	for key, value := range tags {
		if err := checkTagKey(key); err != nil {
			return err
		}
		switch {
		case !utf8.ValidString(value):
			return kms.Errorf(kms.CodeInvalidRequest, "A tag is not valid UTF-8.")
		case utf8.RuneCountInString(value) > maxTagValue:
			return kms.Errorf(kms.CodeInvalidTag, "A tag value can have at most %d characters.", maxTagValue)
		}
	}
	return nil
}

func checkTagKey(key string) error {
	switch n := utf8.RuneCountInString(key); {
	case !utf8.ValidString(key):
		return kms.Errorf(kms.CodeInvalidRequest, "A tag is not valid UTF-8.")
	case n < 1 || n > maxTagKey:
		return kms.Errorf(kms.CodeInvalidTag, "A tag key must have 1 to %d characters.", maxTagKey)
	case strings.HasPrefix(auth.Fold(key), auth.Fold("aws:")):
		return kms.Errorf(kms.CodeInvalidTag, "Tags beginning with aws: are reserved")
	}
	return nil
}

// CheckTagKeyCase rejects tags whose keys differ only in case. Condition keys ignore case, so a policy could not tell
// such tags apart. AWS KMS accepts them.
func CheckTagKeyCase(tags map[string]string) error {
	seen := make(map[string]bool, len(tags))
	for key := range tags {
		name := auth.Fold(key)
		if seen[name] {
			return kms.Errorf(kms.CodeInvalidTag, "Duplicate tag keys")
		}
		seen[name] = true
	}
	return nil
}
