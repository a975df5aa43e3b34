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

	"github.com/lockstep-kms/lockstep/api/allow"
	"github.com/lockstep-kms/lockstep/api/names"
	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

// templateFuncs holds the functions that templates can call. None of them returns markup, so html/template escapes all
// of their results.
var templateFuncs = template.FuncMap{
	"actions": func() []string { return actions() }, "count": formatCount, "identityPage": identityPage,
	"indent": indentJSON, "keyPage": keyPage,
	"link": link, "now": time.Now, "once": rand.Text, "plain": displayJSON, "policyPage": policyPage,
	"prose": splitCommands, "quote": text.ShellWord,
	"relative": formatRelative, "seconds": formatSeconds, "short": arnResource, "words": humanize,
	"folders": foldersOf, "secretPageOf": secretPageOf, "after": strings.TrimPrefix, "hasSuffix": strings.HasSuffix,
	"size":   status.Size,
	"behind": status.Behind, "siteNodes": status.SiteNodes, "siteState": status.SiteState,
	"siteTolerance": status.SiteTolerance, "siteUp": status.SiteUp, "span": status.Span,
	"backupUnknown": status.BackupUnknown,
	"actionNames":   allow.ActionNames, "chain": allow.Chain, "resourceName": allow.ResourceName,
	"source": allow.Source,
	"list":   func(items ...any) []any { return items },
	"next":   func(n int) int { return n + 1 },
}

// link adds a query string to an address. The parameters are alternating names and values. A name with an empty value
// is left out.
func link(address string, parameters ...string) string {
	query := url.Values{}
	for pair := range slices.Chunk(parameters, 2) {
		if pair[1] != "" {
			query.Set(pair[0], pair[1])
		}
	}
	return strings.TrimSuffix(address+"?"+query.Encode(), "?")
}

func arnResource(arn string) string { return names.SplitARN(arn).Resource }

// Name shortens an ARN for display. It keeps the account if that is not the visitor's account.
func (v *visit) Name(arn string) string {
	if p := names.SplitARN(arn); p.AccountID != "" && p.AccountID != v.Who.Account {
		return p.Resource + " of " + p.AccountID
	}
	return arnResource(arn)
}

// keyPage returns the URL of a key's page, or "" if arn is not a key ARN.
func keyPage(arn string) string {
	p := names.SplitARN(arn)
	if id, ok := strings.CutPrefix(p.Resource, "key/"); ok {
		return keyPageIn(p.Region, id)
	}
	return ""
}

func keyPageIn(region, id string) string {
	return "/ui/keys/" + url.PathEscape(region) + "/" + url.PathEscape(id)
}

// formatCount formats an integer with thousands separators.
func formatCount(n any) string {
	digits := fmt.Sprint(n)
	for i := len(digits) - 3; i > 0; i -= 3 {
		digits = digits[:i] + "," + digits[i:]
	}
	return digits
}

func formatSeconds(s float64) string {
	switch {
	case s < 0:
		return "–"
	case s < .01:
		return fmt.Sprintf("%.1f ms", s*1000)
	case s < 1:
		return fmt.Sprintf("%.0f ms", s*1000)
	case s > time.Hour.Seconds():
		return status.Span(s)
	}
	return fmt.Sprintf("%.1f s", s)
}

// formatRelative formats a time relative to now, such as "5 min ago".
func formatRelative(t time.Time) string {
	var span string
	switch d := time.Until(t).Abs(); {
	case d < time.Minute:
		return "just now"
	case d < 2*time.Hour:
		span = fmt.Sprintf("%.0f min", d.Minutes())
	case d < 48*time.Hour:
		span = fmt.Sprintf("%.0f hours", d.Hours())
	default:
		span = formatCount(int(math.Round(d.Hours()/24))) + " days"
	}
	if time.Until(t) > 0 {
		return "in " + span
	}
	return span + " ago"
}

var (
	camelCaseBoundary = regexp.MustCompile(`([a-z])([A-Z])`)
	displayNames      = map[string]string{"ENCRYPT_DECRYPT": "Encrypt and decrypt", "SIGN_VERIFY": "Sign and verify",
		"GENERATE_VERIFY_MAC": "Generate and verify MACs",
		"KEY_AGREEMENT":       "Key agreement", "ENCAPSULATE_DECAPSULATE": "Key encapsulation",
		"AWS_KMS": "Generated in the cluster", "EXTERNAL": "Imported",
		"GenerateMac": "Generate MAC", "VerifyMac": "Verify",
		kms.EventRotateKey: "Rotation", kms.EventDeleteKey: "Deletion", kms.EventDeleteExpiredKeyMaterial: "Expiry"}
)

// humanize turns an API name into plain words. For example, PendingDeletion and PENDING_DELETION both become "Pending
// deletion".
func humanize(name any) string {
	text := fmt.Sprint(name)
	return cmp.Or(displayNames[text],
		capitalize(strings.ToLower(strings.ReplaceAll(camelCaseBoundary.ReplaceAllString(text, "$1 $2"), "_", " "))))
}

func capitalize(text string) string {
	first, size := utf8.DecodeRuneInString(text)
	if size == 0 {
		return ""
	}
	return string(unicode.ToUpper(first)) + text[size:]
}

// phrase is a piece of an error message or of advice: plain text, followed by a lockstep command if there is one.
type phrase struct{ Text, Command string }

// splitCommands splits a message into phrases at the lockstep commands that it quotes.
func splitCommands(message string) (all []phrase) {
	for message = capitalize(message); message != ""; {
		text, rest, found := strings.Cut(message, "'lockstep ")
		command, rest, closed := strings.Cut(rest, "'")
		if !found || !closed {
			return append(all, phrase{Text: message})
		}
		all, message = append(all, phrase{text, "lockstep " + command}), rest
	}
	return all
}

// indentJSON indents single-line JSON. Text that already spans several lines is returned unchanged.
func indentJSON(text string) string {
	var out bytes.Buffer
	if strings.Contains(strings.TrimSpace(text), "\n") || json.Indent(&out, []byte(text), "", "  ") != nil {
		return text
	}
	return out.String()
}

// displayJSON formats a JSON value for display. A string is shown without its quotes.
func displayJSON(value json.RawMessage) string {
	var text string
	if json.Unmarshal(value, &text) != nil {
		text = string(value)
	}
	return indentJSON(text)
}
