package validate

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/lockstep-kms/lockstep/kms"
)

// maxFindings caps the findings reported, because the request that causes them may be unauthenticated.
const maxFindings = 20

// maxShown is how many bytes of a value are told, at least: AWS echoes them whole, and only policies and the like are longer.
const maxShown = 8 << 10

// Findings collects what is wrong with a request, in AWS's words: the first twenty. Members are named as in
// "tags.1.member.tagKey".
type Findings struct {
	Bare bool // values are not shown

	all []string
}

// Full reports whether nothing more is collected.
func (f *Findings) Full() bool { return len(f.all) == maxFindings }

// Err returns all findings in one error, nil when there are none.
func (f *Findings) Err() error {
	if len(f.all) == 0 {
		return nil
	}
	plural := "s"
	if len(f.all) == 1 {
		plural = ""
	}
	return kms.Errorf(kms.CodeValidation, "%d validation error%s detected: %s", len(f.all), plural, strings.Join(f.all, "; "))
}

// add records that a member violates the constraint must, unless must is empty. value is the text to show, with a leading space, or "".
func (f *Findings) add(value, member, must string) {
	if must != "" && !f.Full() {
		f.all = append(f.all, "Value"+value+" at '"+member+"' failed to satisfy constraint: Member must "+must)
	}
}

// Refusal says what one member must and does not, as the service does: without the value.
func Refusal(member, must string) error {
	f := Findings{}
	f.add("", member, must)
	return f.Err()
}

// Missing notes that a member was not given.
func (f *Findings) Missing(member string) { f.add(" null", member, "not be null") }

// Text checks a text.
func (f *Findings) Text(member, text string, s *Shape) {
	if length, content := s.length(text), s.content(text); length+content != "" {
		value := f.shown(text, s)
		f.add(value, member, length)
		f.add(value, member, content)
	}
}

// Length checks the length of a blob or list and reports whether it is right.
func (f *Findings) Length(member string, n int, s *Shape) bool {
	must := s.bounds("length", n)
	f.add("", member, must)
	return must == ""
}

// Number checks a number.
func (f *Findings) Number(member string, n int, s *Shape) {
	if must := s.bounds("value", n); must != "" {
		f.add(f.shown(strconv.Itoa(n), s), member, must)
	}
}

// each checks a text of a list for services that name the list alone, and reports whether it is right.
func (f *Findings) each(list, text string, s *Shape) bool {
	content := s.content(text)
	if s.length(text)+content == "" {
		return true
	}
	must := []string{s.most("length"), s.least("length")}
	switch {
	case s.Words != nil:
		must = []string{content}
	case s.Pattern != nil:
		must = append(must, "satisfy regular expression pattern: "+s.Pattern.model)
	}
	f.add(f.shown("["+text+"]", s), list, "satisfy constraint: [Member must "+strings.Join(must, ", Member must ")+"]")
	return false
}

// shown is a value for a message.
func (f *Findings) shown(text string, s *Shape) string {
	if f.Bare || s.Secret {
		return ""
	}
	return " '" + kms.PrintableTo(text, maxShown) + "'"
}

// Refuse returns the first thing that is wrong with a text, in the words of the service, and nil when nothing is.
func (s *Shape) Refuse(member, text string) error {
	must := s.length(text)
	if must == "" {
		must = s.content(text)
	}
	if must == "" && !utf8.ValidString(text) {
		return kms.Errorf(kms.CodeInvalidRequest, "The member %s is not valid UTF-8.", member)
	}
	return s.refusal(member, must)
}

// Number is Refuse of a number.
func (s *Shape) Number(member string, n int) error { return s.refusal(member, s.bounds("value", n)) }

// Length is Refuse of the length alone: of a blob, list or map.
func (s *Shape) Length(member string, n int) error { return s.refusal(member, s.bounds("length", n)) }

func (s *Shape) refusal(member, must string) error {
	switch {
	case must == "":
		return nil
	case s.Code != "":
		return kms.Errorf(s.Code, "%s", s.Says)
	}
	return Refusal(member, cmp.Or(s.Says, must))
}

// length returns what the length of a text must and does not, "" for nothing.
func (s *Shape) length(text string) string {
	if s == nil || s.Words != nil {
		return ""
	}
	if s.Bytes {
		return s.bounds("length", len(text))
	}
	return s.bounds("length", utf8.RuneCountInString(text))
}

// content returns what a text must and does not, whatever its length, "" for nothing.
func (s *Shape) content(text string) string {
	switch {
	case s == nil:
	case s.Never:
		return "not be given"
	case s.Words != nil && !slices.Contains(s.Words, text):
		return "satisfy enum value set: [" + strings.Join(s.Words, ", ") + "]"
	case !s.Pattern.matches(text):
		return "satisfy regular expression pattern: " + s.Pattern.model
	}
	return ""
}

// bounds returns what a length or value must and is not, "" for nothing.
func (s *Shape) bounds(of string, n int) string {
	switch {
	case s == nil:
	case n < s.Least:
		return s.least(of)
	case s.Most > 0 && n > s.Most:
		return s.most(of)
	}
	return ""
}

func (s *Shape) least(of string) string {
	return fmt.Sprintf("have %s greater than or equal to %d", of, s.Least)
}
func (s *Shape) most(of string) string {
	return fmt.Sprintf("have %s less than or equal to %d", of, s.Most)
}

// AccountID refuses what is no id of an account.
func AccountID(id string) error { return Named("Account").Refuse("accountId", id) }
