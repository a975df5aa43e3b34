package envfile

import (
	"encoding/json"
	"fmt"
	"maps"
	"os/exec"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/lockstep-kms/lockstep/internal/testutil/need"
)

func TestParse(t *testing.T) {
	for file, want := range map[string]string{
		"\uFEFF#OLD=c\r\n\r\n export\tA = \"b\" #c\r\n": "b",
		"\xff\xfeA\x00=\x00b\x00":                       "b",

		"A=": "", "A= # c": "", "A=b # c": "b", "A=#b#c": "#b#c", "A=YQ==": "YQ==", "#c\rA='1\r2'\r": "1\n2",
		`A=it's $5 & C:\new`: `it's $5 & C:\new`, `A="\${B}\n\"\\\$"`: "${B}\n\"\\$", `A='\n'"'"`: `\n'`,
		"A='1\r\n#2\r\nB=3'": "1\n#2\nB=3",
	} {
		if got, err := Parse([]byte(file), Options{}); !maps.Equal(got, map[string]string{"A": want}) {
			t.Errorf("%q: %q, %v", file, got, err)
		}
	}
}

func TestParseNamesOnlyTheLine(t *testing.T) {
	for _, line := range []string{"hunter2", "=hunter2", "Z=hunter2", "A='hunter2", "A=\"hunter2\nB=\"c\"",
		`A="hunter2\d"`, "A='hunter2''s'", "A=hunter2 #1", "A='hunter2'#1", "A=“hunter2”", "hunter2ABCD=",
		"hunter2ABC==", "set A=hunter2", "a: hunter2=b", "A=hunter2\xe4", `A="hunter2\`} {
		_, err := Parse([]byte("Z='1\n2'\n"+line), Options{})
		if said := fmt.Sprint(err); !strings.Contains(said, "line 3") || strings.Contains(said, "hunter2") {
			t.Errorf("%q: %v", line, err)
		}
	}
}

func TestParseIsBounded(t *testing.T) {
	var many []byte
	for i := range maxFields + 1 {
		many = fmt.Appendf(many, "A%d=b\n", i)
	}
	for _, file := range [][]byte{many, []byte(strings.Repeat("#", maxBytes+1))} {
		if _, err := Parse(file, Options{}); err == nil {
			t.Errorf("%.10q is accepted", file)
		}
	}
}

func TestVariables(t *testing.T) {
	got, err := Format([]byte(`{"n": [1.10, null], "LD_SDK_KEY": null, "ENV": "prod"}`))
	if string(got) != "export ENV='prod'\nexport LD_SDK_KEY='null'\nexport n='[1.10,null]'\n" {
		t.Errorf("%s, %v", got, err)
	}
	for name, suffix := range map[string]string{"": "", "1a": "", "a-b": "", "a\n": "", "LD_PRELOAD": "", "DYLD_X": "",
		"GCONV_PATH": "", "BASH_ENV": "", "PATH": "", "RANDOM": "", "UID": "", "ENV": "/rc", "A": "\x00"} {
		object, _ := json.Marshal(map[string]string{name: "hunter2" + suffix})
		_, err := Format(object)
		if s := fmt.Sprint(err); !strings.Contains(s, fmt.Sprintf("%q", name)) || strings.Contains(s, "hunter2") {
			t.Errorf("%q: %v", name, err)
		}
	}
}

const awkward = "'' \"$HOME\" `a` \\\n\r\n\uFEFF\r\r'\x01\x7f # ! ä\\'\\\\\\\\\\'\n\r"

func TestShellsReadFormat(t *testing.T) {
	object, _ := json.Marshal(map[string]string{"A": awkward})
	file, _ := Format(object)
	for _, shell := range []string{"sh", "bash"} {
		need.Program(t, shell)
		if got, err := exec.Command(shell, "-c", string(file)+"printenv A").Output(); string(got) != awkward+"\n" {
			t.Errorf("%s: %q, %v", shell, got, err)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, seed := range []string{awkward, "", "export A=\"b\\n\" # c\nB='d'\\'\nC=e",
		"A=b\nC=${A}$A${D:-e}\\$A"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, s string) {
		_, _ = Parse([]byte(s), Options{Expand: true})
		if !utf8.ValidString(s) || strings.Contains(s, "\x00") || len(s) > maxBytes/16 {
			return
		}
		want := map[string]string{"A": s, "B": s}
		object, _ := json.Marshal(want)
		file, _ := Format(object)
		got, err := Parse(file, Options{Expand: true})
		if !maps.Equal(got, want) {
			t.Errorf("%q: %q, %v", file, got, err)
		}
	})
}

func TestOtherDialectsAreRefused(t *testing.T) {
	for _, line := range []string{"JBSWY3DPEE======", "A=`b`", "export A=1 B=2", "OPTS=-Da=1 \\\n-Db=2"} {
		if _, err := Parse([]byte("OK=1\n"+line), Options{}); err == nil || !strings.HasPrefix(err.Error(), "line 2 ") {
			t.Errorf("%q: %v", line, err)
		}
	}
}
