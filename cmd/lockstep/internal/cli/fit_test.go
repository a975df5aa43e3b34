package cli

import (
	"bytes"
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func drawn(t *testing.T, width int, table func(io.Writer)) string {
	t.Helper()
	var b bytes.Buffer
	if err := writeTable(&b, width, table); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

func TestFit(t *testing.T) {
	const ann, bob = "arn:aws:iam::000000000000:user/ann", "arn:aws:iam::111122223333:user/bob"
	id := strings.Repeat("k", 20)
	table := func(w io.Writer) {
		Row(w, "ID", "ARN", "OWNER", "REASON", "NOTE")
		Spare(w, "ARN", "NOTE")
		Row(w, id, "arn:aws:kms:us-east-1:000000000000:key/"+id, ann, "", "one two three four five six seven")
		Row(w, "j", "", bob, "", "é")
	}
	for width, want := range map[int]string{
		100: `
ID                    ARN                         OWNER                    NOTE
kkkkkkkkkkkkkkkkkkkk  …:key/kkkkkkkkkkkkkkkkkkkk  …:000000000000:user/ann  one two three four five
                                                                           six seven
j                     -                           …:111122223333:user/bob  é
`, 50: `
ID                    OWNER
kkkkkkkkkkkkkkkkkkkk  …:000000000000:user/ann
j                     …:111122223333:user/bob
Not shown: ARN, NOTE. Add '| cat' for all columns.
`, 42: `
ID     kkkkkkkkkkkkkkkkkkkk
ARN    arn:aws:kms:us-east-1:000000000000:key/kkkkkkkkkkkkkkkkkkkk
OWNER  arn:aws:iam::000000000000:user/ann
NOTE   one two three four five six seven

ID     j
OWNER  arn:aws:iam::111122223333:user/bob
NOTE   é
`} {
		if got := drawn(t, width, table); "\n"+got != want {
			t.Errorf("at %d columns:\n%s", width, got)
		}
	}
	if piped, wide := drawn(t, 0, table), drawn(t, 200, table); piped != wide || !strings.Contains(piped, "REASON") {
		t.Errorf("in a pipe:\n%son a wide terminal:\n%s", piped, wide)
	}
}

// Sentences wrap. What people copy stays on one line: secrets, quoted commands, and lines for a shell.
func TestFitKeepsWhatIsCopied(t *testing.T) {
	secret := strings.Repeat("s", 50)
	got := drawn(t, 30, func(w io.Writer) {
		Pairs(w, "SECRET", secret, "KEY ARN", secret[:25])
		io.WriteString(w, "! the node's disk is full, and it stopped\n  Run 'lockstep operator remove node-1' now.\n\n"+
			"export A=1 B=2 C=3 D=4 E=5 F=6 G=7 H=8\n")
	})
	if want := "SECRET   " + secret + "\nKEY ARN\n  " + secret[:25] + `
! the node's disk is full, and
  it stopped
  Run
  'lockstep operator remove node-1'
  now.

export A=1 B=2 C=3 D=4 E=5 F=6 G=7 H=8
`; got != want {
		t.Errorf("\n%s", got)
	}
}

func TestHelpIsFilledAnew(t *testing.T) {
	h := help{width: 40}
	h.write(&cobra.Command{Use: "x",
		Long:    "One two\nthree.\n\n  a  four five six seven eight nine ten eleven\n     twelve",
		Example: `  x --first 'a b c d e f' --second value --third value > file # why`}, nil)
	if want := `One two three.

  a  four five six seven eight nine ten
     eleven twelve

Usage:

Examples:
  # why
  x --first 'a b c d e f' \
      --second value --third value \
      > file
`; h.String() != want {
		t.Errorf("\n%s", h.String())
	}
}

func TestDocumentIsIndentedOnlyOnATerminal(t *testing.T) {
	for width, want := range map[int]string{0: "P  {\"a\":1}\n", 80: "P\n  {\n    \"a\": 1\n  }\n"} {
		got := drawn(t, width, func(w io.Writer) {
			DocumentPair(w, "P", "{\t\"a\": 1}\n")
			DocumentPair(w, "EMPTY", "")
		})
		if strings.TrimSpace(got) != strings.TrimSpace(want) {
			t.Errorf("width %d: %q", width, got)
		}
	}
}
