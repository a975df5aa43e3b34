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

// maxFindings limits the validation errors that are reported for one request, so that an unauthenticated caller cannot
// cause a huge response.
const maxFindings = 20

// maxShownBytes is the number of bytes after which a value is truncated in an error message. The limit is high because
// AWS echoes values in full. Only policies and similar documents exceed it.
const maxShownBytes = 8 << 10

// Findings collects the first twenty validation errors of a request, in AWS's wording. Fields are named as in
// "tags.1.member.tagKey".
type Findings struct {
	OmitValues bool // leave the values out of the messages

	all []string
}

// Full reports whether f has reached maxFindings and ignores further findings.
func (f *Findings) Full() bool { return len(f.all) == maxFindings }

// Err returns all findings as one error, or nil if there are none.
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

// add records that a field violates a constraint. The parameter must completes the phrase "Member must ...", and
// nothing is recorded if it is empty. The parameter value is the text to show, with a leading space, or "".
func (f *Findings) add(value, member, must string) {
	if must != "" && !f.Full() {
		f.all = append(f.all, "Value"+value+" at '"+member+"' failed to satisfy constraint: Member must "+must)
	}
}

// Refusal returns the validation error for the named field. The parameter must completes the phrase "Member must ...",
// as in "not be null". The error does not show the field's value. member must not be the caller's text.
func Refusal(member, must string) error {
	return Errorf(kms.CodeValidation,
		"1 validation error detected: Value at '{"+member+"}' failed to satisfy constraint: Member must %s", must)
}

// AddMissing records that a required field was not given.
func (f *Findings) AddMissing(member string) { f.add(" null", member, "not be null") }

// CheckText checks the length and content of a string against s.
func (f *Findings) CheckText(member, text string, s *Shape) {
	if length, content := s.lengthViolation(text), s.contentViolation(text); length+content != "" {
		value := f.formatValue(text, s)
		f.add(value, member, length)
		f.add(value, member, content)
	}
}

// CheckLength checks the length of a blob or list and reports whether it is valid.
func (f *Findings) CheckLength(member string, n int, s *Shape) bool {
	must := s.boundsViolation("length", n)
	f.add("", member, must)
	return must == ""
}

// CheckNumber checks that n is within the bounds of s.
func (f *Findings) CheckNumber(member string, n int, s *Shape) {
	if must := s.boundsViolation("value", n); must != "" {
		f.add(f.formatValue(strconv.Itoa(n), s), member, must)
	}
}

// checkElement checks a string in a list and reports whether it is valid. As in AWS's messages, the finding names only
// the list, not the element.
func (f *Findings) checkElement(list, text string, s *Shape) bool {
	content := s.contentViolation(text)
	if s.lengthViolation(text)+content == "" {
		return true
	}
	must := []string{s.maxConstraint("length"), s.minConstraint("length")}
	switch {
	case s.Enum != nil:
		must = []string{content}
	case s.Pattern != nil:
		must = append(must, "satisfy regular expression pattern: "+s.Pattern.source)
	}
	f.add(f.formatValue("["+text+"]", s), list, "satisfy constraint: [Member must "+strings.Join(must,
		", Member must ")+"]")
	return false
}

// formatValue quotes a value for an error message. It returns "" if the value must be hidden.
func (f *Findings) formatValue(text string, s *Shape) string {
	if f.OmitValues || s.Secret {
		return ""
	}
	return " '" + kms.PrintableTo(text, maxShownBytes) + "'"
}

// CheckText returns an error for the first constraint of s that text violates, or nil if text is valid. member is the
// field's name in the error.
func (s *Shape) CheckText(member, text string) error {
	must := s.lengthViolation(text)
	if must == "" {
		must = s.contentViolation(text)
	}
	if must == "" && !utf8.ValidString(text) {
		return Errorf(kms.CodeInvalidRequest, "The member {"+member+"} is not valid UTF-8.")
	}
	return s.refusal(member, must)
}

// CheckNumber is like CheckText, but checks a number.
func (s *Shape) CheckNumber(member string, n int) error {
	return s.refusal(member, s.boundsViolation("value", n))
}

// CheckLength is like CheckText, but checks only the length of a blob, list or map.
func (s *Shape) CheckLength(member string, n int) error {
	return s.refusal(member, s.boundsViolation("length", n))
}

func (s *Shape) refusal(member, must string) error {
	switch {
	case must == "":
		return nil
	case s.Code != "":
		return kms.Errorf(s.Code, "%s", s.Message)
	}
	return Refusal(member, cmp.Or(s.Message, must))
}

// lengthViolation returns the length constraint that text violates, or "" if there is none.
func (s *Shape) lengthViolation(text string) string {
	if s == nil || s.Enum != nil {
		return ""
	}
	if s.CountBytes {
		return s.boundsViolation("length", len(text))
	}
	return s.boundsViolation("length", utf8.RuneCountInString(text))
}

// contentViolation returns the constraint, other than length, that text violates, or "" if there is none.
func (s *Shape) contentViolation(text string) string {
	switch {
	case s == nil:
	case s.Forbidden:
		return "not be given"
	case s.Enum != nil && !slices.Contains(s.Enum, text):
		return "satisfy enum value set: [" + strings.Join(s.Enum, ", ") + "]"
	case !s.Pattern.matches(text):
		return "satisfy regular expression pattern: " + s.Pattern.source
	}
	return ""
}

// boundsViolation returns the bound that n violates, or "" if there is none. quantity is "length" or "value".
func (s *Shape) boundsViolation(quantity string, n int) string {
	switch {
	case s == nil:
	case n < s.Min:
		return s.minConstraint(quantity)
	case s.Max > 0 && n > s.Max:
		return s.maxConstraint(quantity)
	}
	return ""
}

func (s *Shape) minConstraint(quantity string) string {
	return fmt.Sprintf("have %s greater than or equal to %d", quantity, s.Min)
}
func (s *Shape) maxConstraint(quantity string) string {
	return fmt.Sprintf("have %s less than or equal to %d", quantity, s.Max)
}

// AccountID returns an error if id is not a valid account id.
func AccountID(id string) error { return Named("Account").CheckText("accountId", id) }
