// Package released has what each release promised to its users, as plain text in release1/ and release2/: what
// programs, scripts, dashboards and configurations may rely on for ever. Tests of the packages concerned compare it
// with what they offer. Additions are free; whatever is gone, renamed or narrower fails. The Go API is checked by
// compiling api/client/release1_test.go and release2_test.go. Everything else is internal.
//
// A line is one of
//
//	GET /v1/keys                   a fact, which stays true
//	X has: a b c                   a list, of which nothing goes
//	X needs: a b                   what a caller must give: nothing is added
//	X is from: 1 to 4096           bounds of a number or length, which only become wider
//
// The texts were written by the same tests in a checkout of the release, with its number in LOCKSTEP_RELEASED, and are
// not written again. Correcting an answer that was wrong breaks no promise: corrected.txt has the release's line and,
// indented on the next line, the reason.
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

// Last is the number of the last release.
const Last = 2

// Hold fails the test where now, the lines of today, breaks any release's text of that name.
func Hold(t *testing.T, name string, now []string) {
	t.Helper()
	for release := 1; release <= Last; release++ {
		HoldRelease(t, release, name, now)
	}
}

// HoldRelease is Hold for one release.
func HoldRelease(t *testing.T, release int, name string, now []string) {
	t.Helper()
	dir := filepath.Join(Source(t), "internal", "testutil", "released")
	path := filepath.Join(dir, fmt.Sprint("release", release), name+".txt")
	now = slices.Compact(slices.Sorted(slices.Values(now)))
	if os.Getenv("LOCKSTEP_RELEASED") == fmt.Sprint(release) {
		if err := os.WriteFile(path, []byte(strings.Join(now, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	corrected := lines(t, filepath.Join(dir, "corrected.txt"))
	then := slices.DeleteFunc(lines(t, path), func(line string) bool { return slices.Contains(corrected, line) })
	for _, broken := range Broken(then, now) {
		t.Errorf("release %d promised that %s", release, broken)
	}
}

// Source returns the top directory of the source.
func Source(tb testing.TB) string {
	tb.Helper()
	dir, err := launch.Root()
	if err != nil {
		tb.Fatal(err)
	}
	return dir
}

func lines(t *testing.T, path string) []string {
	t.Helper()
	raw, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Split(strings.TrimSpace(string(raw)), "\n")
}

// Has writes a list. Its members have no blanks.
func Has(of string, members []string) string { return of + " has: " + list(members) }

// Needs writes what a caller must give.
func Needs(of string, members []string) string { return of + " needs: " + list(members) }

// Range writes bounds; a most of 0 or less is none.
func Range(of string, least, most int) string {
	if most <= 0 || most == math.MaxInt {
		return fmt.Sprintf("%s is from: %d to any", of, least)
	}
	return fmt.Sprintf("%s is from: %d to %d", of, least, most)
}

func list(members []string) string {
	if len(members) == 0 {
		return "-"
	}
	return strings.Join(slices.Compact(slices.Sorted(slices.Values(members))), " ")
}

// Broken returns what of then does not hold now.
func Broken(then, now []string) (all []string) {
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
		case strings.HasSuffix(of, " is from") && narrower(was, is), !strings.HasSuffix(of, " is from") && was != is:
			all = append(all, line+", and now it is "+is)
		}
	}
	return all
}

// without returns the members of a list that another lacks.
func without(members, other string) []string {
	have := strings.Fields(other)
	return slices.DeleteFunc(strings.Fields(members), func(m string) bool { return m == "-" || slices.Contains(have, m) })
}

func narrower(was, is string) bool {
	least, most := bounds(was)
	from, to := bounds(is)
	return from > least || to < most
}

func bounds(text string) (least, most int) {
	if _, err := fmt.Sscanf(text, "%d to %d", &least, &most); err != nil {
		most = math.MaxInt // any
	}
	return least, most
}
