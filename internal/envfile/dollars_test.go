package envfile

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
)

const refused = "(refused)"

// valueOf returns the value of V in the third line of a file, or refused.
func valueOf(t *testing.T, value string, expand bool) string {
	t.Helper()
	fields, err := Parse([]byte("A='$B'\nEMPTY=\nV="+value+"\nLATER=1\nB=2"), Options{Expand: expand})
	if err == nil {
		return fields["V"]
	}
	e, ok := errors.AsType[*ValueError](err)
	if !ok || !slices.Equal(e.Fields, []string{"V"}) || !strings.HasPrefix(e.Error(), "line 3 ") ||
		strings.Contains(e.Error(), "hunter2") {
		t.Errorf("%s: got %v, want a refusal of line 3 without the value", value, err)
	}
	return refused
}

func TestReferences(t *testing.T) {
	for value, want := range map[string]string{
		`x${A}y$A`: "x$By$B", `"$A/${A}"`: "$B/$B", `'$A'"$A"`: "$A$B", `${A:-no}`: "$B", `${EMPTY:-a b}`: "a b",
		`${hunter2:-}`: "", `${EMPTY}`: "", `"$A"'b'`: "$Bb", `"\\$A"`: `\$B`, `"\$$A"`: "$$B",
		`$2b$10$abc${A}`: "$2b$10$abc$B",

		`${A`: refused, `${Z:-"a"}`: refused, `${hunter2}`: refused, `$LATER`: refused, `$V:x`: refused,
		`$${A}`: refused, `${A:?hunter2}`: refused, `${hunter2:-${A}}`: refused, `${PATH}`: refused,
		`${A:-{b}}`: refused, `"${A:-\n}"`: refused,
	} {
		if got := valueOf(t, value, false); got != refused {
			t.Errorf("%s without expansion: got %q, want a refusal", value, got)
		}
		if got := valueOf(t, value, true); got != want {
			t.Errorf("%s: got %q, want %q", value, got, want)
		}
	}
}

func TestValuesThatReadersTakeDifferently(t *testing.T) {
	for _, value := range []string{`$$2b$$10$$abc`, `"pa$$hunter2"`, `a$$`, `pa$hunter2`, `"$_"`, `$HOME/a`, `${1`,
		`${}`, `\$A`, `a\$1`, `"\\$b"`, `$2b$10$abc $b`, `\$2b\$10\$abc`, `$1$b`,
		`'hunter2\\Qp9'`, `'a\' # b'`, `'it\'s'`,
		`"C:\temp"`, `"CORP\robert"`, `$(openssl rand -hex 32)`} {
		for _, expand := range []bool{false, true} {
			if got := valueOf(t, value, expand); got != refused {
				t.Errorf("%s, expand %t: got %q, want a refusal", value, expand, got)
			}
		}
	}
	if _, err := Parse([]byte(`export A=b\ c`), Options{}); !strings.Contains(fmt.Sprint(err), "backslash") {
		t.Errorf("a backslash in a file for the shell: got %v, want a refusal", err)
	}
}

func TestValuesThatReadersAgreeOn(t *testing.T) {
	cases := map[string]string{`'$$ $b ${A}'`: "$$ $b ${A}", `"\$\$ \$b \${A}"`: "$$ $b ${A}", `a # $$`: "a",
		`"$2y$12$ABC.d/e"`: "$2y$12$ABC.d/e", `'C:\dir\' # d`: `C:\dir\`, `"a\r\nb\\\\"`: "a\r\nb\\\\"}
	for _, value := range []string{`$`, `5$ or $5`, `$ä`, `\\host\temp`, `$2b$10$abc`, `$y$j9T$salt$abc`,
		`ann:$apr1$salt$abc,bob:$6$rounds=5000$salt$abc`, `$argon2id$v=19$m=65536,t=3,p=4$c2FsdA$a+b`,
		`pbkdf2_sha256$600000$salt$abc=`, `scrypt:32768:8:1$salt$abc`, `SCRAM-SHA-256$4096:c2FsdA==$abc=:def=`,
		`$P$Babcdefghijklmnopqrstuvwxyz0123`} {
		cases[value] = value
	}
	for value, want := range cases {
		for _, expand := range []bool{false, true} {
			if got := valueOf(t, value, expand); got != want {
				t.Errorf("%s, expand %t: got %q, want %q", value, expand, got, want)
			}
		}
	}
}

func TestRefusalNamesEveryLineOfItsKind(t *testing.T) {
	file := []byte("A=${X}\nB=b\nC=${Y}\nD='\\\\'")
	_, err := Parse(file, Options{})
	if e, ok := errors.AsType[*ValueError](err); !ok || fmt.Sprint(e.Fields) != "[A C]" {
		t.Errorf("got %v, want a refusal of A and C", err)
	}
	if got, err := Parse(file, Options{Only: func(name string) bool { return name == "B" }}); len(got) != 1 {
		t.Errorf("only B: got %q, %v", got, err)
	}
}

func TestExpansionIsBounded(t *testing.T) {
	file := "A0=0123456789\n"
	for i := range 22 {
		file += fmt.Sprintf("A%d=$A%d$A%[2]d\n", i+1, i)
	}
	if _, err := Parse([]byte(file), Options{Expand: true}); !strings.Contains(fmt.Sprint(err), "more than") {
		t.Error(err)
	}
}

func TestRepeatedLines(t *testing.T) {
	if f, err := Parse([]byte("A=1\nB=2\nexport A='1'"), Options{}); len(f) != 2 {
		t.Error(f, err)
	}
	_, err := Parse([]byte("A=${B:-1}\nB=2\nA=${B:-1}"), Options{Expand: true})
	if !strings.Contains(fmt.Sprint(err), "line 1") {
		t.Errorf("one line gives two values: %v", err)
	}
}
