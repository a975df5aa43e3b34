package cli

import (
	"regexp"
	"slices"
	"strings"
)

// column is one column of a table on a terminal.
type column struct {
	cells       []string // the heading, and then one cell for each row
	full, least int      // the widths without wrapping, and with as much wrapping as is readable
	hidden      bool
}

func newColumn(cells []string) *column {
	c := &column{cells: cells, least: columns(cells[0])}
	for _, cell := range cells {
		c.full = max(c.full, columns(cell))
		c.least = max(c.least, min(columns(cell), max(longestWord(cell), minProseWidth)))
	}
	return c
}

func (c *column) isEmpty() bool {
	return !slices.ContainsFunc(c.cells[1:], func(cell string) bool { return cell != "-" && cell != "" })
}

// table is a list of columns of the same length.
type table []*column

// fitTable writes a table that has its headings in the first row. It takes these steps until the table fits: it hides
// empty columns, shortens ARNs, and hides the spare columns. If that is not enough, each row becomes a block of pairs.
func fitTable(b *strings.Builder, rows [][]string, spare []string, width int) {
	t := newTable(rows)
	if t.width(func(c *column) int { return c.full }) > width {
		for _, c := range t[1:] {
			c.hidden = len(rows) > 1 && c.isEmpty()
		}
	}
	if !t.fits(width) {
		for i, c := range t {
			if !c.hidden {
				t[i] = newColumn(shortenARNs(c.cells))
			}
		}
	}
	leftOut := t.hide(spare, width)
	if !t.fits(width) && len(rows) > 1 {
		writeBlocks(b, rows, width)
		return
	}
	t.write(b, width)
	if len(leftOut) > 0 && len(rows) > 1 {
		hang(b, "", "Not shown: "+JoinWords(leftOut)+". Add '| cat' for all columns.", width)
	}
}

func newTable(rows [][]string) table {
	t := make(table, len(rows[0]))
	for i := range t {
		cells := make([]string, len(rows))
		for j, row := range rows {
			if i < len(row) {
				cells[j] = row[i]
			}
		}
		t[i] = newColumn(cells)
	}
	return t
}

func (t table) shown() table {
	return slices.DeleteFunc(slices.Clone(t), func(c *column) bool { return c.hidden })
}

func (t table) width(of func(*column) int) int {
	total := -columnGap
	for _, c := range t.shown() {
		total += of(c) + columnGap
	}
	return total
}

func (t table) fits(width int) bool { return t.width(func(c *column) int { return c.least }) <= width }

// hide hides the spare columns for which there is no room, and returns their headings.
func (t table) hide(spare []string, width int) (headings []string) {
	var candidates table
	for _, heading := range spare {
		if i := slices.IndexFunc(t, func(c *column) bool { return !c.hidden && c.cells[0] == heading }); i >= 0 {
			t[i].hidden, candidates = true, append(candidates, t[i])
		}
	}
	for _, c := range slices.Backward(candidates) {
		c.hidden = false
		c.hidden = !t.fits(width)
	}
	for _, c := range t {
		if c.hidden && slices.Contains(candidates, c) {
			headings = append(headings, c.cells[0])
		}
	}
	return headings
}

// write writes the columns that are shown. Room that is left over goes to the columns that would have to wrap.
func (t table) write(b *strings.Builder, width int) {
	t = t.shown()
	room := max(0, width-t.width(func(c *column) int { return c.least }))
	widths := make([]int, len(t))
	for i, c := range t {
		widths[i] = min(c.full, c.least+room)
		room -= widths[i] - c.least
	}
	for row := range t[0].cells {
		var lines []string
		start := 0
		for i, c := range t {
			for n, part := range Wrap(c.cells[row], widths[i]) {
				if n == len(lines) {
					lines = append(lines, "")
				}
				lines[n] = pad(lines[n], start) + part
			}
			start += widths[i] + columnGap
		}
		b.WriteString(strings.Join(lines, "\n") + "\n")
	}
}

// writeBlocks writes each row as pairs of a heading and a cell, without the empty cells.
func writeBlocks(b *strings.Builder, rows [][]string, width int) {
	for n, row := range rows[1:] {
		if n > 0 {
			b.WriteString("\n")
		}
		var pairs [][]string
		for i, cell := range row[:min(len(row), len(rows[0]))] {
			if cell != "-" {
				pairs = append(pairs, []string{rows[0][i], cell})
			}
		}
		fitPairs(b, pairs, width)
	}
}

// arnPattern splits an ARN into its account and its resource.
var arnPattern = regexp.MustCompile(`^arn:[^:\s]*:[^:\s]*:[^:\s]*:([^:\s]*):(\S+)$`)

// shortenARNs replaces the beginning of each ARN with an ellipsis. The accounts stay unless they are all the same, so
// that a principal of another account stands out.
func shortenARNs(cells []string) []string {
	accounts := map[string]bool{}
	for _, cell := range cells {
		if m := arnPattern.FindStringSubmatch(cell); m != nil {
			accounts[m[1]] = true
		}
	}
	short := make([]string, len(cells))
	for i, cell := range cells {
		short[i] = ShortARN(cell, func(string) bool { return len(accounts) == 1 })
	}
	return short
}

// ShortARN returns the end of an ARN: its resource, and its account unless that is obvious. Other text is returned
// unchanged.
func ShortARN(s string, obvious func(account string) bool) string {
	m := arnPattern.FindStringSubmatch(s)
	switch {
	case m == nil:
		return s
	case obvious(m[1]):
		return "…:" + m[2]
	}
	return "…:" + m[1] + ":" + m[2]
}
