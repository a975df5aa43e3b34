package cli

import (
	"bytes"
	"io"
	"strings"
	"testing"
	"unicode/utf8"
)

func TestFit(t *testing.T) {
	table := func(w io.Writer) {
		Row(w, "KEY ID", "ALIAS", "STATE", "DESCRIPTION")
		Row(w, strings.Repeat("k", 36), "alias/payments", "Enabled", strings.Repeat("words ", 20))
		Row(w, strings.Repeat("j", 36), "-", "PendingDeletion", "é")
	}
	for width, want := range map[int]string{
		0:  "words words words words words words words words words words words",
		80: "alias/payme…  Enabled        words words …\n",
		60: "alias/payme…  Ena",
	} {
		var b bytes.Buffer
		if err := writeTable(&b, width, table); err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(b.String(), want) || !strings.Contains(b.String(), strings.Repeat("k", 36)) {
			t.Errorf("%d: %q is not in\n%s", width, want, b.String())
		}
		for line := range strings.Lines(b.String()) {
			if n := utf8.RuneCountInString(strings.TrimRight(line, " \n")); width > 0 && n > width {
				t.Errorf("%d characters in %d: %s", n, width, line)
			}
		}
	}
	// With many columns, text that does not fit is omitted, and the omission is marked.
	for width := 40; width < 130; width++ {
		var b bytes.Buffer
		err := writeTable(&b, width, func(w io.Writer) {
			Row(w, "NODE", "ADDRESS", "STATE", "LEADS", "CRYPTO", "WRITES", "LEASE", "LAG", "INDEX", "AUDIT", "DISK LASTS", "VERSION")
			Row(w, "node-0", "http://127.0.0.1:9200", "unsealed", true, true, true, "59.3s", "0.7s", 160, "ok", "-", "dev")
		})
		for line := range strings.Lines(b.String()) {
			line = strings.TrimSuffix(line, "\n")
			if n := utf8.RuneCountInString(line); err != nil || n > width || !strings.HasSuffix(line, "VERSION") && !strings.HasSuffix(line, "dev") && !strings.HasSuffix(line, ellipsis) {
				t.Errorf("%d characters in %d: %q %v", n, width, line, err)
			}
		}
	}
	var b bytes.Buffer
	secret := strings.Repeat("s", 99)
	if err := writeTable(&b, 80, func(w io.Writer) { Pairs(w, "SECRET", secret) }); err != nil ||
		!strings.Contains(b.String(), secret) {
		t.Errorf("a value is cut: %s %v", b.String(), err)
	}
}
