//go:build unix

package provider

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/internal/testutil/need"
	"github.com/lockstep-kms/lockstep/seal"
)

const (
	someCluster = "00112233445566778899aabbccddeeff"
	someKey     = "a wrapping key that has 32 bytes"
	scramble    = "tr a-z0-9 n-za-m5-90-4" // its own inverse
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, want an error with %q", err, text)
	}
}

// writeProgram keeps other tests from forking meanwhile, because a file that a child has open cannot be run.
func writeProgram(t *testing.T, path, text string) {
	t.Helper()
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	noError(t, os.WriteFile(path, []byte(text), 0o700))
}

// script returns a provider whose program runs the commands in dir, which is also the data directory.
func script(t *testing.T, commands string) (p *program, dir string) {
	dir = t.TempDir()
	noError(t, os.Chmod(dir, 0o700))
	writeProgram(t, dir+"/program", "#!/bin/sh\ncd \"$DIR\"\n"+commands+"\n")
	return started(t, dir), dir
}

// started returns the provider of a node that has just started.
func started(t *testing.T, dir string) *program {
	p, err := New(SchemeExec+dir+"/program", Node{Name: "a", DataDir: dir, ProgramEnv: []string{"DIR=" + dir}})
	noError(t, err)
	return p.(*program)
}

func roundTrip(ctx context.Context, p Provider) error {
	name, ciphertext, err := p.Encrypt(ctx, someCluster, []byte(someKey))
	if err != nil {
		return err
	}
	key, err := p.Decrypt(ctx, someCluster, name, ciphertext)
	if err == nil && string(key) != someKey {
		return errors.New("another key came back")
	}
	return err
}

func contentOf(path string) string {
	text, _ := os.ReadFile(path)
	return string(text)
}

func TestProgramContract(t *testing.T) {
	t.Setenv("AWS_SECRET_ACCESS_KEY", "for backups")
	p, dir := script(t, `env >env; tee "$*.in" | `+scramble)
	name, ciphertext, err := p.Encrypt(t.Context(), someCluster, []byte(someKey))
	noError(t, err)
	if got := contentOf(dir + "/encrypt.in"); got != contentOf("testdata/program.txt") || len(got) != 112 {
		t.Errorf("the program read %q", got)
	}
	_, err = p.Decrypt(t.Context(), strings.Repeat("0", 32), name, ciphertext)
	wantError(t, err, "did not return the original plaintext")
	if env := contentOf(dir + "/env"); strings.Contains(env, "AWS") || !strings.Contains(env, "LOCKSTEP_KEY_NAME=a\n") {
		t.Error("the program has the node's variables, or lacks the key's name")
	}

	p, _ = script(t, "echo 'key-name: k/1' >&2; "+scramble)
	if named, _, _ := p.Encrypt(t.Context(), someCluster, []byte(someKey)); name != "exec:a" || named != "exec:k/1" {
		t.Errorf("the keys are named %q and %q", name, named)
	}
	_, _, err = Parse("exec:program")
	wantError(t, err, "absolute")
}

func TestProgramOutcomes(t *testing.T) {
	t.Parallel()
	for commands, want := range map[string]string{
		`echo "$(` + scramble + `)"`:                "",
		"yes | head -n 99999 >&2; " + scramble:      "",
		"[ $1 = decrypt ] || sleep 2 & " + scramble: "",
		"cat":                     "unencrypted",
		"true":                    "printed nothing",
		"yes":                     "more than 1024 bytes",
		"head -c 1025 /dev/zero":  "more than 1024 bytes",
		"echo hello; " + scramble: "prints messages",
		"kill -9 $$":              "signal: killed",
		"cat >&2; exit 1":         "lockstep-key-1 [redacted] [redacted]",
		"exit 65":                 ErrOtherKey.Error(),
		"yes; exit 77":            ErrStopped.Error(),
		"yes | head -n 9999 >&2; echo no token >&2; exit 1": "y no token",
	} {
		p, _ := script(t, commands)
		err := roundTrip(t.Context(), p)
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", commands, err, want)
		}
	}
}

func TestProgramIsNotRunAfterARefusal(t *testing.T) {
	for _, refusal := range []string{"echo wrong >&2; exit 77", `echo wrong >"$LOCKSTEP_STOP_FILE"; kill -9 $$`} {
		p, dir := script(t, "[ -e right ] && exec "+scramble+"\necho >>tries; "+refusal)
		var calls sync.WaitGroup
		for range 8 {
			calls.Go(func() {
				if err := roundTrip(t.Context(), p); !errors.Is(err, ErrStopped) {
					t.Error(err)
				}
			})
		}
		calls.Wait()
		wantError(t, roundTrip(t.Context(), started(t, dir)), "wrong). Check the PIN, then remove "+p.stop.path)
		if tries := len(contentOf(dir + "/tries")); tries != 1 {
			t.Errorf("%s: %d tries", refusal, tries)
		}
		noError(t, os.Rename(p.stop.path, dir+"/right"))
		noError(t, roundTrip(t.Context(), p))
	}
}

func TestProgramStopsWithoutADisk(t *testing.T) {
	p, dir := script(t, "echo >>tries; exit 77")
	p.stop.path = dir + "/gone/stopped"
	wantError(t, roundTrip(t.Context(), p), "cannot be written")
	noError(t, os.Mkdir(dir+"/gone", 0o700))
	wantError(t, roundTrip(t.Context(), p), "then remove")
	if tries := len(contentOf(dir + "/tries")); tries != 1 {
		t.Errorf("%d tries", tries)
	}
}

// inBackground starts a round trip, and returns once the program has opened the pipe dir/fifo from the other side.
func inBackground(ctx context.Context, t *testing.T, p Provider, dir string, flag int) (*os.File, <-chan error) {
	noError(t, syscall.Mkfifo(dir+"/fifo", 0o600))
	done := make(chan error, 1)
	go func() { done <- roundTrip(ctx, p) }()
	fifo, err := os.OpenFile(dir+"/fifo", flag, 0)
	noError(t, err)
	t.Cleanup(func() { fifo.Close() })
	return fifo, done
}

func TestProgramThatHangsIsKilledWithItsChildren(t *testing.T) {
	t.Parallel()
	p, dir := script(t, "[ -e fifo ] || exec "+scramble+"\n(sleep 20; echo survived) >fifo & wait")
	ctx, cancel := context.WithCancel(t.Context())
	fifo, done := inBackground(ctx, t, p, dir, os.O_RDONLY)
	cancel()
	wantError(t, <-done, "was killed")
	if said, _ := io.ReadAll(fifo); len(said) > 0 {
		t.Errorf("the child has %s", said)
	}
	noError(t, os.Remove(dir+"/fifo"))
	noError(t, roundTrip(t.Context(), p))

	p, _ = script(t, "sleep 20")
	p.timeout = 200 * time.Millisecond
	wantError(t, roundTrip(t.Context(), p), "timed out")
}

func TestProgramFinishesAfterItsCallerLeft(t *testing.T) {
	p, dir := script(t, "cat fifo; ls; exit 77")
	ctx, cancel := context.WithCancel(t.Context())
	fifo, done := inBackground(ctx, t, p, dir, os.O_WRONLY)
	cancel()
	fifo.Close()
	wantError(t, <-done, ErrStopped.Error())
}

func TestProgramMustBeTrusted(t *testing.T) {
	p, dir := script(t, scramble)
	linked, _ := script(t, "")
	noError(t, os.Remove(linked.path))
	noError(t, os.Symlink("../"+filepath.Base(dir)+"/program", linked.path))
	noError(t, roundTrip(t.Context(), linked))
	for _, path := range []string{p.path, dir} {
		noError(t, os.Chmod(path, 0o770))
		wantError(t, roundTrip(t.Context(), p), "chmod go-w")
		wantError(t, roundTrip(t.Context(), linked), "chmod go-w")
		noError(t, os.Chmod(path, 0o700))
	}
	writeProgram(t, p.path, "#!/bin/sh\r\n")
	wantError(t, roundTrip(t.Context(), p), "Unix line endings")
	noError(t, os.Chmod(p.path, 0o600))
	wantError(t, roundTrip(t.Context(), p), "chmod 755")
	p.path += " --flag"
	wantError(t, roundTrip(t.Context(), p), "no arguments")
}

func TestProgramOfAnotherUserIsRefused(t *testing.T) {
	need.Root(t, "give a file to another user")
	p, _ := script(t, scramble)
	noError(t, os.Chown(p.path, 1, 1))
	wantError(t, roundTrip(t.Context(), p), "another user")
}

// Anybody can encrypt to an HSM's public key. Even a ciphertext of the right wrapping key fails the MAC.
func TestProgramCiphertextIsUnderTheMAC(t *testing.T) {
	p, _ := script(t, scramble)
	c, _, b, err := seal.Initialize(seal.Params{Shares: 3, Threshold: 2, AllowUnlocked: true})
	noError(t, err)
	defer b.Wipe()
	w, err := Wrap(t.Context(), p, b, c)
	noError(t, err)
	c, err = b.WithWrappers(c, []seal.Wrapper{w})
	noError(t, err)
	opened, err := Open(t.Context(), p, c, w, true)
	noError(t, err)
	opened.Wipe()

	_, forged, err := p.Encrypt(t.Context(), hex.EncodeToString(c.ClusterID[:]), []byte(someKey))
	noError(t, err)
	for _, c.Wrappers[0].Key = range [][]byte{forged, append(w.Key, '\n')} {
		if _, err := Open(t.Context(), p, c, c.Wrappers[0], true); err == nil {
			t.Error("a changed wrapper opens the cluster")
		}
	}
}

func FuzzProgramOutput(f *testing.F) {
	f.Add([]byte(contentOf("testdata/program.txt")))
	f.Fuzz(func(t *testing.T, text []byte) {
		key, err := parseProgramText(text, someCluster)
		if err == nil && (len(key) != keySize || !bytes.Contains(text, []byte(someCluster))) {
			t.Error("a wrong text was accepted")
		}
		if said := quote(text); len(said) > maxQuoted || keyDigits().MatchString(said) || strings.Contains(said, "\n") {
			t.Errorf("%q", said)
		}
	})
}
