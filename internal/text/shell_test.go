package text

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/testutil/need"
)

func TestShellReadsWordsBack(t *testing.T) {
	need.Program(t, "sh")
	words := []string{"", "a b", "it's", "$HOME", "ä", "a\nb\tc"}
	for c := ' '; c <= '~'; c++ {
		words = append(words, string(c), "a"+string(c)+"b")
	}
	line := `printf '%s\0'`
	for _, word := range words {
		line += " " + ShellWord(word)
	}
	sh := exec.Command("sh", "-c", line)
	sh.Dir = t.TempDir()
	if out, err := sh.Output(); err != nil || string(out) != strings.Join(words, "\x00")+"\x00" {
		t.Errorf("%q, %v", out, err)
	}
	if got := ShellWord("alias/a") + ShellWord("\x03"); got != "alias/a'\ufffd'" {
		t.Errorf("%q", got)
	}
}
