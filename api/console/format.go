package console

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"html/template"
	"math"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/lockstep-kms/lockstep/kms"
)

// functions are those of the templates. None returns markup, so html/template escapes all that they return.
var functions = template.FuncMap{
	"actions": func() []string { return actions() }, "count": count, "identityPage": identityPage, "indent": indent, "keyPage": keyPage,
	"link": link, "now": time.Now, "once": rand.Text, "plain": plain, "policyPage": policyPage, "prose": prose, "quote": quote,
	"relative": relative, "seconds": seconds, "short": short, "words": words,
	"list":      func(items ...any) []any { return items },
	"next":      func(n int) int { return n + 1 },
	"megabytes": func(n int64) string { return fmt.Sprintf("%.1f MB", float64(n)/1e6) },
}

// link returns an address with the parameters, names and values in turn, that are not empty.
func link(address string, parameters ...string) string {
	query := url.Values{}
	for pair := range slices.Chunk(parameters, 2) {
		if pair[1] != "" {
			query.Set(pair[0], pair[1])
		}
	}
	return strings.TrimSuffix(address+"?"+query.Encode(), "?")
}

type arnParts struct{ region, account, resource string }

// splitARN takes what is no ARN for a resource.
func splitARN(arn string) arnParts {
	if p := strings.SplitN(arn, ":", 6); len(p) == 6 && p[0] == "arn" {
		return arnParts{p[3], p[4], p[5]}
	}
	return arnParts{resource: arn}
}

func short(arn string) string { return splitARN(arn).resource }

// Name shortens an ARN. Another account than the visitor's stays in it.
func (v *visit) Name(arn string) string {
	if p := splitARN(arn); p.account != "" && p.account != v.Who.Account {
		return p.resource + " of " + p.account
	}
	return short(arn)
}

// keyPage returns the address of a key's page, "" for the ARN of anything else.
func keyPage(arn string) string {
	p := splitARN(arn)
	if id, ok := strings.CutPrefix(p.resource, "key/"); ok {
		return keyPageIn(p.region, id)
	}
	return ""
}

func keyPageIn(region, id string) string {
	return "/ui/keys/" + url.PathEscape(region) + "/" + url.PathEscape(id)
}

// count writes a whole number with its thousands apart.
func count(n any) string {
	digits := fmt.Sprint(n)
	for i := len(digits) - 3; i > 0; i -= 3 {
		digits = digits[:i] + "," + digits[i:]
	}
	return digits
}

func seconds(s float64) string {
	switch {
	case s < 0:
		return "–"
	case s < .01:
		return fmt.Sprintf("%.1f ms", s*1000)
	case s < 1:
		return fmt.Sprintf("%.0f ms", s*1000)
	}
	return fmt.Sprintf("%.1f s", s)
}

// relative says how far a time is from now.
func relative(t time.Time) string {
	var span string
	switch d := time.Until(t).Abs(); {
	case d < time.Minute:
		return "just now"
	case d < 2*time.Hour:
		span = fmt.Sprintf("%.0f min", d.Minutes())
	case d < 48*time.Hour:
		span = fmt.Sprintf("%.0f hours", d.Hours())
	default:
		span = count(int(math.Round(d.Hours()/24))) + " days"
	}
	if time.Until(t) > 0 {
		return "in " + span
	}
	return span + " ago"
}

var (
	hump  = regexp.MustCompile(`([a-z])([A-Z])`)
	terms = map[string]string{"ENCRYPT_DECRYPT": "Encrypt and decrypt", "SIGN_VERIFY": "Sign and verify", "GENERATE_VERIFY_MAC": "Make and verify MACs",
		"KEY_AGREEMENT": "Agree on secrets", "ENCAPSULATE_DECAPSULATE": "Encapsulate secrets",
		"AWS_KMS": "Made in the cluster", "EXTERNAL": "Imported", "GenerateMac": "Make the MAC", "VerifyMac": "Verify",
		kms.EventRotateKey: "Rotation", kms.EventDeleteKey: "Deletion", kms.EventDeleteExpiredKeyMaterial: "Expiry"}
)

// words writes a name of the API as people do: PendingDeletion and PENDING_DELETION as "Pending deletion".
func words(name any) string {
	text := fmt.Sprint(name)
	return cmp.Or(terms[text], capital(strings.ToLower(strings.ReplaceAll(hump.ReplaceAllString(text, "$1 $2"), "_", " "))))
}

func capital(text string) string {
	first, size := utf8.DecodeRuneInString(text)
	if size == 0 {
		return ""
	}
	return string(unicode.ToUpper(first)) + text[size:]
}

// phrase is a piece of a message, and the command that follows it.
type phrase struct{ Text, Command string }

// prose finds the commands that a message quotes.
func prose(message string) (all []phrase) {
	for message = capital(message); message != ""; {
		text, rest, found := strings.Cut(message, "'lockstep ")
		command, rest, closed := strings.Cut(rest, "'")
		if !found || !closed {
			return append(all, phrase{Text: message})
		}
		all, message = append(all, phrase{text, "lockstep " + command}), rest
	}
	return all
}

// indent lays out JSON that is one line. What its author has laid out stays so.
func indent(text string) string {
	var out bytes.Buffer
	if strings.Contains(strings.TrimSpace(text), "\n") || json.Indent(&out, []byte(text), "", "  ") != nil {
		return text
	}
	return out.String()
}

// plain writes a JSON value for people: a string without its quotes.
func plain(value json.RawMessage) string {
	var text string
	if json.Unmarshal(value, &text) != nil {
		text = string(value)
	}
	return indent(text)
}
