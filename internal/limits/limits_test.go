package limits

import (
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/testutil/manual"
	"github.com/lockstep-kms/lockstep/kms"
)

// requestBounds has the start of each limit_exceeded message that needs no gauge, because time does not fill its limit.
var requestBounds = []string{
	// The size or cost of one request, or of the document that it writes.
	"This session is too large", "A session policy can have", "The session's policies and tags use",
	"The change depends on more records", "The batch has too many keys", "The policies that apply to this request",
	"The %s can have at most %d non-space", "The description and tags of this key", "A key policy can have at most",
	"The request needs more than %d bytes",
	// The size of one migration. Later rotations count towards KeyVersions.
	"The key has %d versions, which is the limit for keys from Vault",
	// Collections are in memory, and time out.
	"Shares are being collected",
	// The size of one backup. A node has its own reminder for the size of its state.
	"%s a memory limit of", "Reading the state of node",
}

func read(t *testing.T, path string) string {
	text, err := os.ReadFile("../../" + path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestEveryLimitIsInTheTable(t *testing.T) {
	use := regexp.MustCompile(`([=!]= |case )?kms\.CodeLimitExceeded(:)?(?:,\s*"([^"]*))?`)
	seen := map[int]bool{}
	err := fs.WalkDir(os.DirFS("../.."), ".", func(path string, _ fs.DirEntry, err error) error {
		if !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") ||
			strings.HasPrefix(path, "integration/") || path == "internal/limits/limits.go" {
			return err
		}
		for _, m := range use.FindAllStringSubmatch(read(t, path), -1) {
			i := slices.IndexFunc(requestBounds, func(start string) bool { return strings.HasPrefix(m[3], start) })
			if seen[i] = true; i < 0 && m[1]+m[2] == "" {
				t.Errorf("%s: %s: add a row to table.go and use its Errorf, or add it to requestBounds", path, m[0])
			}
		}
		return err
	})
	for i, start := range requestBounds {
		if !seen[i] || err != nil {
			t.Errorf("%q was not found (%v)", start, err)
		}
	}
}

func TestEveryLimitIsMeasuredAndAlerted(t *testing.T) {
	rows := regexp.MustCompile(`(\w+) += (?:fixed|configured)\(`).FindAllStringSubmatch(
		read(t, "internal/limits/table.go"), -1)
	if len(rows) != len(All) {
		t.Fatalf("found %d of %d rows", len(rows), len(All))
	}
	meters := read(t, "service/usage/usage.go") + read(t, "service/catalog/crowded.go") +
		read(t, "internal/limits/records.go")
	rules := read(t, "deploy/prometheus/lockstep.rules.yml")
	for i, l := range All {
		measured := strings.ReplaceAll(`limits\.X[,:\]]|\bX\.Use\(|Limit: X,`, "X", rows[i][1])
		if !regexp.MustCompile(measured).MatchString(meters) {
			t.Errorf("%s has no gauge: measure it in service/usage", l.Name)
		}
		series := fmt.Sprintf("lockstep_limit_used_ratio{warning=%q}", l.Code)
		if l.Code == AccountFull {
			series = "lockstep_account_used_ratio"
		}
		if l.Code != Silent && !strings.Contains(rules, fmt.Sprint(series, ") >= ", l.Threshold(), "\n")) {
			t.Errorf("%s has no alert at its threshold", l.Name)
		}
		if slices.ContainsFunc(All[:i], func(o *Limit) bool { return o.Name == l.Name || o.Warning() == l.Warning() }) {
			t.Errorf("%s repeats a name or a warning", l.Name)
		}
	}
}

func TestWarningsOfKeys(t *testing.T) {
	for _, tt := range []struct {
		key      kms.Key
		versions int
		want     string
	}{
		{kms.Key{State: kms.StateEnabled, OnDemand: 25}, 26, "on_demand_rotations"},
		{kms.Key{State: kms.StateEnabled, OnDemand: 25, Rotation: new(kms.Rotation)}, 26, ""},
		{kms.Key{State: kms.StateEnabled, OnDemand: 25}, 700, ""},
		{kms.Key{State: kms.StateEnabled}, 900, "key_versions"},
		{kms.Key{State: kms.StateEnabled, Description: strings.Repeat("a", 40<<10)}, 700, "key_versions"},
		{kms.Key{State: kms.StateDisabled}, 1000, ""},
	} {
		tt.key.Materials = make([]kms.Material, tt.versions)
		got := ""
		for _, u := range OfKey(&tt.key) {
			if u.Warns() {
				got += u.Limit.Name
			}
		}
		if got != tt.want {
			t.Errorf("%d versions: got %q, want %q", tt.versions, got, tt.want)
		}
	}
}

func TestGeneratedPage(t *testing.T) {
	command := regexp.MustCompile(`'(lockstep [^']+)'|(limits\.\w+)`)
	var rows [][]string
	for _, l := range All {
		subject := l.Items + " per " + l.Per
		if l.Max > 0 {
			subject = fmt.Sprint(l.Max, " ", subject)
		}
		rows = append(rows, []string{manual.Code(l.Name), subject, manual.Code(l.Code),
			command.ReplaceAllString(l.Remedy, "`$1$2`")})
	}
	manual.Check(t, "../../docs/reference/limits.md", "limits",
		manual.Table([]string{"name", "limit", "warning", "remedy"}, rows))
}
