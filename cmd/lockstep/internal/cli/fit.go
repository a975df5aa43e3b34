package cli

import (
	"bytes"
	"io"
	"os"
	"regexp"
	"strings"

	"golang.org/x/term"
)

// Width returns the width of the terminal in characters. It returns 0, meaning unlimited, if the output is not a
// terminal, because programs need the full text.
func (s Streams) Width() int {
	f, ok := s.Out.(*os.File)
	if !ok || !term.IsTerminal(int(f.Fd())) {
		return 0
	}
	width, _, err := term.GetSize(int(f.Fd()))
	if err != nil {
		return 0
	}
	return width
}

const (
	columnGap     = 2  // spaces between columns
	minProseWidth = 20 // a column of sentences is not made narrower than this
)

// page collects what a command prints: sentences, and lines of tab-separated cells.
type page struct {
	bytes.Buffer
	width int // see Streams.Width
	spare []string
	aim   func(string) string // see Advice
}

// Spare names the columns that a table can do without on a narrow terminal, the least useful one first.
func Spare(w io.Writer, headings ...string) {
	if p, ok := w.(*page); ok {
		p.spare = append(p.spare, headings...)
	}
}

// fit lays the page out for a terminal. A run of lines with two cells holds names and their values, and a run of lines
// with more cells is a table whose first row has the headings. No word is cut, because it may be an id or a secret.
func (p *page) fit(width int) string {
	var b strings.Builder
	lines := strings.Split(strings.TrimSuffix(p.String(), "\n"), "\n")
	kind := func(line string) int { return min(strings.Count(line, "\t"), 2) }
	for len(lines) > 0 && p.Len() > 0 {
		n := 1
		for n < len(lines) && kind(lines[n]) == kind(lines[0]) {
			n++
		}
		var rows [][]string
		for _, line := range lines[:n] {
			rows = append(rows, strings.Split(line, "\t"))
		}
		switch kind(lines[0]) {
		case 0:
			fitSentences(&b, lines[:n], width)
		case 1:
			fitPairs(&b, rows, width)
		default:
			fitTable(&b, rows, p.spare, width)
		}
		lines = lines[n:]
	}
	return b.String()
}

var (
	findingPattern  = regexp.MustCompile(`^[!?-] `)
	sentencePattern = regexp.MustCompile(`^[A-Z][a-z ]|^\S.*\.$|^\S+: `)
)

// fitSentences wraps sentences, findings, and the advice that is indented below a finding. Other lines, such as
// commands to paste, stay as they are.
func fitSentences(b *strings.Builder, lines []string, width int) {
	inFinding := false
	for _, line := range lines {
		inFinding = findingPattern.MatchString(line) || inFinding && strings.HasPrefix(line, "  ")
		switch {
		case inFinding:
			hang(b, line[:2], line[2:], width)
		case sentencePattern.MatchString(line) && !strings.Contains(line, ": lockstep "):
			hang(b, "", line, width)
		default:
			b.WriteString(line + "\n")
		}
	}
}

// fitPairs aligns values after their names. A word that fits only on a line of its own, such as a key's ARN, goes below
// its name.
func fitPairs(b *strings.Builder, pairs [][]string, width int) {
	start := 0
	for _, pair := range pairs {
		start = max(start, columns(pair[0])+columnGap)
	}
	for _, pair := range pairs {
		name, value := pair[0], pair[1]
		if n := longestWord(value); start+n > width && columnGap+n <= width {
			b.WriteString(name + "\n")
			hang(b, pad("", columnGap), value, width)
		} else {
			hang(b, pad(name, start), value, width)
		}
	}
}

func longestWord(s string) (n int) {
	for _, word := range wordPattern.FindAllString(s, -1) {
		n = max(n, columns(word))
	}
	return n
}
