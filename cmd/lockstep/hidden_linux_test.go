package main

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lockstep-kms/lockstep/internal/testutil/need"
	"github.com/lockstep-kms/lockstep/internal/testutil/wait"
)

// typist is the user of a terminal. As a Writer, it is also the screen.
type typist struct {
	t                *testing.T
	keyboard, device *os.File
	mu               sync.Mutex
	screen           strings.Builder
	answers          []string
}

func newTypist(t *testing.T, answers ...string) *typist {
	u := &typist{t: t, answers: answers}
	u.keyboard, u.device = openTerminal(t)
	return u
}

// Write types the next answer when a prompt appears.
func (u *typist) Write(b []byte) (int, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.answers) > 0 && strings.HasSuffix(string(b), ": ") {
		u.keyboard.WriteString(u.answers[0] + "\n")
		u.answers = u.answers[1:]
	}
	return u.screen.Write(b)
}

func (u *typist) String() string {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.screen.String()
}

func (u *typist) sees(text string) {
	u.t.Helper()
	wait.Until(u.t, "the text "+text, func() bool { return strings.Contains(u.String(), text) })
}

// runs starts a script on the terminal. Afterwards, the script prints what a shell would take for its next command.
func (p person) runs(script string) (*typist, *exec.Cmd) {
	u := newTypist(p.t)
	cmd := exec.CommandContext(p.t.Context(), need.Program(p.t, "bash"), "-c",
		script+`; echo "status $?"; read -r next; echo "next command [$next]"`)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "TERM=xterm", "GOCOVERDIR=" + os.Getenv("GOCOVERDIR"),
		"GORACE=" + os.Getenv("GORACE")}
	for name, value := range p.env {
		cmd.Env = append(cmd.Env, name+"="+value)
	}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = u.device, u.device, u.device
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	mustSucceed(p.t, cmd.Start())
	p.t.Cleanup(func() { cmd.Wait() })
	go io.Copy(u, u.keyboard)
	return u, cmd
}

// ends waits for the command's status, and checks that it left nothing for the shell.
func (u *typist) ends(status int, texts ...string) {
	u.t.Helper()
	u.sees(fmt.Sprint("status ", status))
	u.keyboard.WriteString("ls\r")
	u.sees("next command [")
	for _, text := range append(texts, "next command [ls") {
		u.sees(text)
	}
}

func TestHiddenPromptTakesAWholePaste(t *testing.T) {
	root := newRoot(t)
	pem := "-----BEGIN KEY-----\n" + strings.Repeat("hunter2hunter2hunter2hunter2\n", 200) + "-----END KEY-----"
	cr := strings.NewReplacer("\n", "\r").Replace
	const start, end = "\x1b[200~", "\x1b[201~"
	long := strings.Repeat("hunter2 ", 1000)
	for name, tt := range map[string]struct {
		keys []string // with a pause between them
		want string
	}{
		"typed":             {[]string{"hunter2\r"}, "hunter2"},
		"corrected":         {[]string{"no\x15hunter2 no\x17ä\x7f\r"}, "hunter2 "},
		"ended":             {[]string{"hunter\x04", "2\r\x00"}, "hunter2"},
		"long":              {[]string{long + "\r"}, long},
		"line":              {[]string{start + "hunter2\r" + end + "\r"}, "hunter2"},
		"plain":             {[]string{cr(pem + "\n")}, pem + "\n"},
		"plain-stalled":     {[]string{cr(pem[:20]), cr(pem[20:] + "\n")}, pem + "\n"},
		"windows":           {[]string{strings.ReplaceAll(pem+"\n", "\n", "\r\n")}, pem + "\n"},
		"plain-then-enter":  {[]string{cr(pem), "\r"}, pem},
		"bracketed":         {[]string{start + cr(pem+"\n") + end}, pem + "\n"},
		"bracketed-enter":   {[]string{start + cr(pem) + end + "\r"}, pem},
		"bracketed-stalled": {[]string{start + "hunter2\r", "\x15\r" + end + "\r"}, "hunter2\n\x15\n"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := person{t, root.env, ""}
			u, _ := p.runs("lockstep secret put kv/" + name + " KEY=-")
			u.sees("\x1b[?2004hKEY (not shown): ")
			for i, keys := range tt.keys {
				if i > 0 {
					<-time.After(2 * time.Second) // longer than the silence that ends the input
				}
				u.keyboard.WriteString(keys)
			}
			u.ends(0, "\x1b[?2004l")
			if got := p.does("secret get kv/" + name + " --field KEY"); got != tt.want {
				t.Errorf("stored %d bytes instead of %d: %.80q", len(got), len(tt.want), got)
			}
			if strings.Contains(u.String(), "hunter2") {
				t.Errorf("the value is shown: %.300q", u)
			}
		})
	}
}

func TestRefusedPasteLeavesNothingForTheShell(t *testing.T) {
	root := newRoot(t)
	for command, tt := range map[string][2]string{
		"secret put kv/a KEY=-": {strings.Repeat("hunter2\r", 140_000), "is larger than"},
		"oidc-provider create https://id.example.com --client-id a --client-secret-file -": {"hunter2\rhunter3\r",
			"enter only one line"},
	} {
		u, _ := root.runs("lockstep " + command)
		u.sees("(not shown): ")
		u.keyboard.WriteString(tt[0])
		u.ends(1, tt[1])
	}
	u, _ := root.runs("echo ready; lockstep secret put kv/a --env-file -")
	u.sees("ready")
	u.keyboard.WriteString("A=" + strings.Repeat("a", 6000) + "\r\x04")
	u.ends(1, "cut a line short")
	root.gets(1, "secret get kv/a", "not_found")
}

func TestInterruptedPromptRestoresTheTerminal(t *testing.T) {
	root := newRoot(t)
	for name, interrupt := range map[string]func(*typist, *exec.Cmd){
		"Ctrl-C":  func(u *typist, _ *exec.Cmd) { u.keyboard.WriteString("hunter2\x03hunter3\r") },
		"SIGTERM": func(_ *typist, cmd *exec.Cmd) { syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) },
	} {
		u, cmd := root.runs("trap 'echo the script is told' INT TERM; lockstep secret put kv/a KEY=-")
		u.sees("(not shown): ")
		interrupt(u, cmd)
		u.ends(map[string]int{"Ctrl-C": 130, "SIGTERM": 143}[name], "the script is told", "\x1b[?2004l")
		const usual = unix.ECHO | unix.ICANON | unix.ISIG
		if mode, err := unix.IoctlGetTermios(int(u.device.Fd()), unix.TCGETS); err != nil || mode.Lflag&usual != usual {
			t.Errorf("%s: the terminal is not restored: %v", name, err)
		}
	}
}

func TestPastedSharesAreAllRead(t *testing.T) {
	t.Parallel()
	n := &node{sealed: true, need: 3}
	u, _ := person{t, serve(t, n), ""}.runs("lockstep operator unseal")
	u.sees("Share (not shown): ")
	u.keyboard.WriteString("first\rsecond\rthird\r")
	u.ends(0, "3 lines")
	if got := fmt.Sprint(n.given); got != "[first second third]" {
		t.Errorf("the node received %s", got)
	}
}

func TestHintsNeedATerminal(t *testing.T) {
	root := newRoot(t)
	root.does("key create --alias alias/a", "key create --alias alias/b")
	sealed := strings.TrimSpace(root.does("encrypt a --context k=v"))
	for command, hint := range map[string]string{
		"re-encrypt b " + sealed + " --source-context k=v --context k=v": "",
		"alias update alias/b alias/a":                                   "'lockstep key allow'",
	} {
		u, _ := root.runs("lockstep " + command + " >/dev/null")
		if u.ends(0, hint); hint == "" && strings.Contains(u.String(), "Note") {
			t.Errorf("%s: %s", command, u)
		}
		if _, _, said := lockstep(t, root.env, "", strings.Fields(command)...); said != "" {
			t.Errorf("%s, in a script: %s", command, said)
		}
	}
}

func TestWaitingForTypedInputIsAnnounced(t *testing.T) {
	root := newRoot(t)
	root.does("key create --alias alias/a")
	u, _ := root.runs("lockstep encrypt a")
	u.sees("Press Ctrl-D")
	u.keyboard.WriteString("text\n\x04")
	u.ends(0, "")
}

func TestAResponseAfterTheSharesIsKeptForItsQuestion(t *testing.T) {
	a := newApprovers(t)
	u, _ := a.runs("lockstep approval disable --collect")
	u.sees("Share (not shown): ")
	u.keyboard.WriteString(a.input + "\rno\r")
	u.ends(1, "your share was not counted")
}

func TestPromptAsksForTheRestOfAShare(t *testing.T) {
	t.Parallel()
	share := "lockstep1" + strings.Repeat("qpzry9x8gf", 9)
	for _, lines := range [][]string{{share[:60], share[60:]}, {share[:98], share}} {
		n := &node{sealed: true, need: 1}
		u, _ := person{t, serve(t, n), ""}.runs("lockstep operator unseal")
		u.sees("Share (not shown): ")
		u.keyboard.WriteString(lines[0] + "\r")
		u.sees(fmt.Sprint("The remaining ", len(share)-len(lines[0]), " character"))
		u.keyboard.WriteString(lines[1] + "\r")
		u.ends(0, "unsealed")
		if len(n.given) != 1 || n.given[0] != share || strings.Contains(u.String(), "qpzry") {
			t.Errorf("the node received %q, and the screen has %s", n.given, u)
		}
	}
}
