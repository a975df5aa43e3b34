// Package released records the names that programs, scripts, dashboards and configurations may rely on, as plain text
// in a folder releaseN. It guards against accidental breaks. The tests of each package compare the record with what the
// package offers today. Additions are allowed, but anything removed, renamed or narrowed fails the test. The Go API is
// checked by compiling api/client/releaseN_test.go, and the Python and JavaScript clients by integration/sdk.
// Everything else is internal.
//
// Each line has one of these forms:
//
//	GET /v1/keys                   a fact, which must stay true
//	X has: a b c                   a list, from which nothing may be removed
//	X needs: a b                   required inputs, to which nothing may be added
//	X is from: 1 to 4096           bounds of a number or length, which may only widen
//
// The same tests write the files in a checkout of the release, with LOCKSTEP_RELEASED set to its number. A release's
// record replaces the previous one: move the last files to the new folder first, and the tests overwrite each only if
// its promises hold.
//
// A deliberate break edits the record, and the changelog's section for the next release names the item in backquotes.
package released

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
)

// Last is the number of the latest release.
const Last = 9

// CheckPromises checks that the current code keeps the promises of the last release, and fails the test otherwise.
// name selects the file of promises in that release's folder. The parameter now describes the current code, in the
// same line format as those files.
func CheckPromises(t *testing.T, name string, now []string) {
	t.Helper()
	dir := filepath.Join(SourceDir(t), "internal", "testutil", "released")
	path := filepath.Join(dir, fmt.Sprint("release", Last), name+".txt")
	now = slices.Compact(slices.Sorted(slices.Values(now)))
	records := os.Getenv("LOCKSTEP_RELEASED") == fmt.Sprint(Last)

	var broken []string
	if _, err := os.Stat(path); err == nil || !records {
		broken = BrokenPromises(readLines(t, path), now)
	}
	for _, promise := range broken {
		t.Errorf("release %d promised that %s", Last, promise)
	}
	if len(broken) > 0 {
		t.Logf("For a deliberate break, edit %s, and name the item in backquotes in CHANGELOG.md.", path)
	}

	if records && len(broken) == 0 {
		if err := os.WriteFile(path, []byte(strings.Join(now, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// SourceDir returns the top directory of the source.
func SourceDir(tb testing.TB) string {
	tb.Helper()
	dir, err := launch.Root()
	if err != nil {
		tb.Fatal(err)
	}
	return dir
}

func readLines(t *testing.T, path string) []string {
	t.Helper()
	raw, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Split(strings.TrimSpace(string(raw)), "\n")
}

// Has returns a promise line that lists the members of an interface. Later releases may only add members. The members
// must not contain spaces.
func Has(of string, members []string) string { return of + " has: " + formatList(members) }

// Needs returns a promise line that lists the required inputs of an interface. Later releases may not require more.
func Needs(of string, members []string) string { return of + " needs: " + formatList(members) }

// Range returns a promise line which gives the bounds of a number or length. Later releases may only widen the bounds.
// If the parameter most is 0 or less, there is no upper bound.
func Range(of string, least, most int) string {
	if most <= 0 || most == math.MaxInt {
		return fmt.Sprintf("%s is from: %d to any", of, least)
	}
	return fmt.Sprintf("%s is from: %d to %d", of, least, most)
}

func formatList(members []string) string {
	if len(members) == 0 {
		return "-"
	}
	return strings.Join(slices.Compact(slices.Sorted(slices.Values(members))), " ")
}

// BrokenPromises compares the promise lines of a release (then) with the lines that describe the current code (now). It
// returns a description of each promise that is broken.
func BrokenPromises(then, now []string) (all []string) {
	today := map[string]string{}
	for _, line := range now {
		of, value, _ := strings.Cut(line, ": ")
		today[of] = value
	}
	for _, line := range then {
		of, was, _ := strings.Cut(line, ": ")
		is, ok := today[of]
		switch {
		case !ok:
			all = append(all, line+", and there is no such thing now")
		case strings.HasSuffix(of, " has"):
			if gone := without(was, is); len(gone) > 0 {
				all = append(all, fmt.Sprintf("%s: %s", of, strings.Join(gone, " ")))
			}
		case strings.HasSuffix(of, " needs"):
			if more := without(is, was); len(more) > 0 {
				all = append(all, fmt.Sprintf("%s no more than: %s, and now it needs %s", of, was, strings.Join(more, " ")))
			}
		case strings.HasSuffix(of, " is from") && isNarrower(was, is), !strings.HasSuffix(of, " is from") && was != is:
			all = append(all, line+", and now it is "+is)
		}
	}
	return all
}

// without returns the words that are in the first list but not in the second. Both lists are space-separated.
func without(members, other string) []string {
	have := strings.Fields(other)
	return slices.DeleteFunc(strings.Fields(members), func(m string) bool { return m == "-" || slices.Contains(have, m) })
}

func isNarrower(was, is string) bool {
	least, most := parseBounds(was)
	from, to := parseBounds(is)
	return from > least || to < most
}

func parseBounds(text string) (least, most int) {
	if _, err := fmt.Sscanf(text, "%d to %d", &least, &most); err != nil {
		most = math.MaxInt // the upper bound is "any"
	}
	return least, most
}
