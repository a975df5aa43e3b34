package text

import (
	"bytes"
	"crypto/x509"
	"encoding/binary"
	"encoding/pem"
	"strings"
	"testing"
	"unicode/utf16"
)

func utf16Of(s string, order binary.AppendByteOrder) []byte {
	var b []byte
	for _, u := range utf16.Encode([]rune("\uFEFF" + s)) {
		b = order.AppendUint16(b, u)
	}
	return b
}

func TestDecode(t *testing.T) {
	for name, c := range map[string]struct {
		raw  []byte
		want string
	}{
		"as it is":                  {[]byte("a\r\nü\n"), "a\r\nü\n"},
		"nothing":                   {nil, ""},
		"a mark":                    {[]byte("\uFEFFa"), "a"},
		"files put together":        {[]byte("\uFEFFa\n\uFEFFb\n"), "a\nb\n"},
		"a mark inside of a line":   {[]byte("a\uFEFFb"), "a\uFEFFb"},
		"Latin-1 in a comment":      {[]byte("M\xfcller"), "M\xfcller"},
		"UTF-16 as Notepad has it":  {utf16Of("aü😀\r\n", binary.LittleEndian), "aü😀\r\n"},
		"UTF-16 the other way":      {utf16Of("aü", binary.BigEndian), "aü"},
		"U+FFFD in UTF-8":           {[]byte("a\uFFFDb"), "a\uFFFDb"},
		"U+FFFD after a mark":       {[]byte("\uFEFFa\uFFFDb"), "a\uFFFDb"},
		"Latin-1 after a mark":      {[]byte("\uFEFFM\xfcller"), "M\xfcller"},
		"UTF-16 of nothing but its": {utf16Of("", binary.BigEndian), ""},
	} {
		before := bytes.Clone(c.raw)
		got, err := Decode(c.raw)
		if err != nil || string(got) != c.want {
			t.Errorf("%s: %q, %v", name, got, err)
		}
		clear(got)
		if !bytes.Equal(c.raw, before) {
			t.Errorf("%s: wiping the result changed the input to %q", name, c.raw)
		}
	}
	for name, raw := range map[string][]byte{
		"UTF-16 without a mark":  utf16Of("abc", binary.LittleEndian)[2:],
		"an odd length":          utf16Of("abc", binary.LittleEndian)[:5],
		"half a pair at the end": utf16Of("a😀", binary.LittleEndian)[:6],
		"a lone high surrogate":  {0xfe, 0xff, 0xd8, 0x3d, 0, 'a'},
		"a lone low surrogate":   {0xfe, 0xff, 0xde, 0, 0, 'a'},
		"U+FFFD in UTF-16":       utf16Of("a\uFFFDb", binary.LittleEndian), // It looks like a broken code unit.
		"NUL in UTF-16":          utf16Of("a\x00b", binary.BigEndian),
		"NUL after a mark":       []byte("\uFEFFa\x00b"),
		"bytes":                  {1, 0, 2},
	} {
		if got, err := Decode(raw); err == nil || !strings.Contains(err.Error(), "save it as UTF-8") {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}

// TestPEM checks that every block of a bundle is found, however the file was saved. A skipped block would go unnoticed
// until it is needed.
func TestPEM(t *testing.T) {
	one := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: bytes.Repeat([]byte("one"), 40)}))
	two := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: bytes.Repeat([]byte("two"), 40)}))
	for name, raw := range map[string][]byte{
		"as it is":             []byte(one + two),
		"a mark":               []byte("\uFEFF" + one + two),
		"two marks":            []byte("\uFEFF" + one + "\uFEFF" + two),
		"UTF-16":               utf16Of(one+two, binary.LittleEndian),
		"Windows":              []byte(strings.ReplaceAll("\uFEFF"+one+"\n\n"+two, "\n", "\r\n")),
		"no newline between":   []byte(strings.TrimSpace(one) + two),
		"a mark, no newline":   []byte(strings.TrimSpace(one) + "\uFEFF" + two),
		"a blank, no newline":  []byte(strings.TrimSpace(one) + " " + two),
		"carriage returns":     []byte(strings.ReplaceAll(one, "\n", "\r") + two),
		"from a web page":      []byte(strings.ReplaceAll(one, "\n", "\u00a0\n") + two),
		"indented from line 2": []byte(strings.ReplaceAll(strings.TrimSpace(one), "\n", "\n  ") + "\n" + two),
		"indented, as in YAML": []byte("ca: |\n  " + strings.ReplaceAll(one+two, "\n", "\n  ")),
		"text before":          []byte("Bag Attributes\n    friendlyName: M\xfcller\n" + one + "subject=CN = two\n" + two),
	} {
		text, err := PEM(raw)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		var found []string
		for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
			found = append(found, string(block.Bytes[:3]))
		}
		if strings.Join(found, " ") != "one two" {
			t.Errorf("%s: %q of %q", name, found, text)
		}
	}
	if x509.NewCertPool().AppendCertsFromPEM([]byte("\uFEFF" + one)) {
		t.Error("the reader of the standard library takes marks: this package can go")
	}
}

// TestDamagedBlocks checks that a damaged block is reported instead of being skipped.
func TestDamagedBlocks(t *testing.T) {
	good := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: bytes.Repeat([]byte("one"), 40)}))
	for name, c := range map[string]struct{ content, says string }{
		"whole":                {"subject=one\n" + good + good + "the end\n", ""},
		"commented out":        {"# " + strings.ReplaceAll(good, "\n", "\n# ") + "\n" + good, ""},
		"a letter lost":        {strings.Replace(good, "b25l", "b25", 1) + good, "block 1"},
		"first dash lost":      {good[1:] + good, "block 1"},
		"last dash lost":       {good + good[:len(good)-2], "block 2"},
		"cut off":              {good + good[:60], "block 2"},
		"cut off, and more":    {good[:60] + "\n" + good, "block 1"},
		"on one line":          {strings.ReplaceAll(good, "\n", " ") + "\n" + good, "block 1"},
		"a spreadsheet's cell": {good + `"` + good + `"`, "block 2"},
		"two encodings":        {string(utf16Of(good, binary.LittleEndian)) + good + good, "save each part as UTF-8"},
	} {
		_, err := StrictPEM([]byte(c.content))
		if (err == nil) != (c.says == "") || err != nil && !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: %v, want %q", name, err, c.says)
		}
	}
}

func FuzzPEM(f *testing.F) {
	f.Add([]byte("\uFEFFa\n\uFEFF -----BEGIN A----------BEGIN B"))
	f.Add(utf16Of("-----BEGIN A-----\n", binary.BigEndian))
	f.Fuzz(func(t *testing.T, raw []byte) {
		once, err := PEM(raw)
		if err != nil {
			return
		}
		if whole, err := StrictPEM(raw); err == nil && !bytes.Equal(whole, once) {
			t.Errorf("the check changed %q into %q", once, whole)
		}
		if len(once) > 2*len(raw)+16 {
			t.Errorf("%d bytes of %d", len(once), len(raw))
		}
	})
}
