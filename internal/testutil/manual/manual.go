// Package manual reads the manual's sections and code blocks for tests, and keeps its generated tables equal to the
// code.
//
// A page marks each generated region with two lines:
//
//	<!-- begin generated: NAME -->
//	<!-- end generated -->
//
// A test named TestGeneratedPage builds the region's text and calls Check. Tests of different packages run at the same
// time, so all regions of a page must be checked by one package.
package manual

import (
	"fmt"
	"os"
	"runtime/debug"
	"strings"
	"testing"
)

const (
	updateVariable = "LOCKSTEP_UPDATE_DOCS"
	endMarker      = "<!-- end generated -->\n"
)

// Check fails the test unless the named region of the page at path holds text. If LOCKSTEP_UPDATE_DOCS is set, Check
// rewrites the region instead.
func Check(tb testing.TB, path, region, text string) {
	tb.Helper()
	page, err := os.ReadFile(path)
	if err != nil {
		tb.Fatal(err)
	}
	updated, err := replace(string(page), region, text)
	switch {
	case err != nil:
		tb.Errorf("%s: %v", path, err)
	case updated == string(page):
	case os.Getenv(updateVariable) == "":
		tb.Errorf("%s: the table %q is stale. To rewrite it, run this at the top of the repository:\n%s",
			path, region, updateCommand())
	default:
		if err := os.WriteFile(path, []byte(updated), 0o644); err != nil {
			tb.Fatal(err)
		}
	}
}

// updateCommand returns the command that rewrites the regions which the running test's package checks.
func updateCommand() string {
	pkg := "./..."
	if build, ok := debug.ReadBuildInfo(); ok {
		pkg = "." + strings.TrimSuffix(strings.TrimPrefix(build.Path, build.Main.Path), ".test")
	}
	return updateVariable + "=1 go test -run TestGeneratedPage " + pkg
}

// replace returns the page with text in the named region. Blank lines separate the text from the markers, because
// Markdown would otherwise read the end marker as a row of the table.
func replace(page, region, text string) (string, error) {
	beginMarker := "<!-- begin generated: " + region + " -->\n"
	if n := strings.Count(page, beginMarker); n != 1 {
		return "", fmt.Errorf("the page needs the line %q once, and has it %d times", beginMarker, n)
	}
	before, rest, _ := strings.Cut(page, beginMarker)
	old, after, closed := strings.Cut(rest, endMarker)
	if !closed || strings.Contains(old, "<!-- begin generated") {
		return "", fmt.Errorf("the region %q does not end with the line %q", region, endMarker)
	}
	return before + beginMarker + "\n" + text + "\n" + endMarker + after, nil
}

// Table returns a Markdown table.
func Table(header []string, rows [][]string) string {
	var table strings.Builder
	writeRow := func(cells []string) {
		for _, cell := range cells {
			table.WriteString("| " + strings.ReplaceAll(cell, "|", `\|`) + " ")
		}
		table.WriteString("|\n")
	}
	writeRow(header)
	table.WriteString(strings.Repeat("|---", len(header)) + "|\n")
	for _, row := range rows {
		writeRow(row)
	}
	return table.String()
}

// Code formats names as inline code, separated by commas. It skips empty names.
func Code(names ...string) string {
	var spans []string
	for _, name := range names {
		if name != "" {
			spans = append(spans, "`"+name+"`")
		}
	}
	return strings.Join(spans, ", ")
}
