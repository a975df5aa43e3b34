package cli

import (
	"os"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/term"
)

// Width returns the width of the terminal in characters. It returns 0, meaning unlimited, if the output is not a
// terminal, because programs need the full text.
func (a *App) Width() int {
	f, ok := a.Out.(*os.File)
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
	columnGap    = 2  // spaces between columns
	minCellWidth = 12 // cells are not truncated below this width
	ellipsis     = "…"
)

// fitToWidth truncates the tables in a text to the width of the terminal. A table is a run of lines with tab-separated
// cells. It shortens the widest columns first, but not the first column, which identifies the row. Lines with only two
// cells are name-value pairs and are left unchanged.
func fitToWidth(text string, width int) string {
	if width <= 0 {
		return text
	}
	lines := strings.SplitAfter(text, "\n")
	for begin := 0; begin < len(lines); begin++ {
		end := begin
		for end < len(lines) && strings.Count(lines[end], "\t") > 1 {
			end++
		}
		if end > begin {
			fitTable(lines[begin:end], width)
			begin = end
		}
	}
	return strings.Join(lines, "")
}

func fitTable(lines []string, width int) {
	rows, widths := make([][]string, len(lines)), []int{}
	for i, line := range lines {
		rows[i] = strings.Split(strings.TrimSuffix(line, "\n"), "\t")
		for len(widths) < len(rows[i]) {
			widths = append(widths, 0)
		}
		for j, cell := range rows[i] {
			widths[j] = max(widths[j], utf8.RuneCountInString(cell))
		}
	}
	total := columnGap * (len(widths) - 1)
	for _, w := range widths {
		total += w
	}
	for ; total > width; total-- {
		widest := 1 + slices.Index(widths[1:], slices.Max(widths[1:]))
		if widths[widest] <= minCellWidth {
			break
		}
		widths[widest]--
	}
	for i, row := range rows {
		left := width
		for j := range row {
			// If the next column would start beyond the edge of the terminal, end the row here with an ellipsis.
			if after := left - widths[j] - columnGap; after < 1 && j+1 < len(widths) {
				row[j] = truncate(row[j], left-1)
				row[j], row = strings.TrimSuffix(row[j], ellipsis)+ellipsis, row[:j+1]
				break
			}
			row[j] = truncate(row[j], min(widths[j], left))
			left -= widths[j] + columnGap
		}
		lines[i] = strings.Join(row, "\t") + "\n"
	}
}

// truncate shortens s to at most n characters, ending with an ellipsis.
func truncate(s string, n int) string {
	if utf8.RuneCountInString(s) <= n {
		return s
	}
	if n == 0 {
		return ""
	}
	return string([]rune(s)[:n-1]) + ellipsis
}
