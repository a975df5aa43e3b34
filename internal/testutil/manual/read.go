package manual

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

// fenced matches a code block with any language tag and indentation. One that is never closed runs to the end.
var fenced = regexp.MustCompile("(?ms)^ *```([^\n]*)\n(.*?)(?:^ *```$|\\z)")

// A Fence is a code block. In a list, the lines of Code keep their indentation.
type Fence struct{ Language, Code string }

// Split separates Markdown into its prose and its code blocks.
func Split(text string) (prose string, fences []Fence) {
	for _, match := range fenced.FindAllStringSubmatch(text, -1) {
		fences = append(fences, Fence{Language: match[1], Code: match[2]})
	}
	return fenced.ReplaceAllString(text, ""), fences
}

// Section returns the text under a heading of the page at path, with its subsections. The heading is given without its
// # signs, and the page must have it once. The empty heading stands for the whole page.
func Section(tb testing.TB, path, heading string) string {
	tb.Helper()
	page, err := os.ReadFile(path)
	if err != nil {
		tb.Fatalf("reading the section %q: %v", heading, err)
	}
	if heading == "" {
		return string(page)
	}

	// Blanking the code hides its comments, which look like headings, and keeps all offsets.
	blank := func(code string) string { return strings.Repeat(" ", len(code)) }
	prose := fenced.ReplaceAllStringFunc(string(page), blank)
	found := regexp.MustCompile(`(?m)^(#+) `+regexp.QuoteMeta(heading)+`\n`).FindAllStringSubmatchIndex(prose, -1)
	if len(found) != 1 {
		tb.Fatalf("%s has the heading %q %d times, want once", path, heading, len(found))
	}

	start, level := found[0][1], found[0][3]-found[0][2]
	body := regexp.MustCompile(fmt.Sprintf(`(?m)^#{1,%d} `, level)).Split(prose[start:], 2)[0]
	return string(page[start : start+len(body)])
}

// Blocks returns the code blocks of a Section, whatever their language. It fails the test if there is none.
func Blocks(tb testing.TB, path, heading string) (blocks []string) {
	tb.Helper()
	_, fences := Split(Section(tb, path, heading))
	if len(fences) == 0 {
		tb.Fatalf("%s has no code block under %q, want at least one", path, heading)
	}

	for _, fence := range fences {
		blocks = append(blocks, fence.Code)
	}
	return blocks
}

// BlockWith returns the page's first code block that contains text. It fails the test if there is none.
func BlockWith(tb testing.TB, path, text string) string {
	tb.Helper()
	for _, block := range Blocks(tb, path, "") {
		if strings.Contains(block, text) {
			return block
		}
	}
	tb.Fatalf("%s has no code block with %q, want one", path, text)
	return ""
}
