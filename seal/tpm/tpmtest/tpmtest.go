// Package tpmtest gives tests a TPM: the emulator swtpm, or a key in memory that stands in for one.
package tpmtest

import (
	"context"
	"crypto/ecdh"
	"crypto/rand"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/internal/testutil/need"
	"github.com/lockstep-kms/lockstep/seal/tpm"
)

// Emulator is a running swtpm.
type Emulator struct {
	Path string // path of the emulator's socket

	tb    testing.TB
	state string
	cmd   *exec.Cmd
}

// Start runs a new emulated TPM until the test ends. If swtpm is not installed, the test is skipped, or fails in CI.
func Start(tb testing.TB) *Emulator {
	tb.Helper()
	need.Program(tb, "swtpm")
	dir, err := os.MkdirTemp("", "tpm") // TempDir can be too long for a socket path.
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { os.RemoveAll(dir) })
	e := &Emulator{Path: filepath.Join(dir, "socket"), tb: tb}
	e.Replace()
	return e
}

// Replace puts a different TPM at the same path, as if the mainboard were replaced.
func (e *Emulator) Replace() {
	e.state = e.tb.TempDir()
	e.PowerCycle()
}

// PowerCycle kills the TPM and starts it again.
func (e *Emulator) PowerCycle() {
	e.tb.Helper()
	e.stop()
	cmd := exec.Command("swtpm", "socket", "--tpm2", "--tpmstate", "dir="+e.state,
		"--server", "type=unixio,path="+e.Path, "--ctrl", "type=unixio,path="+e.Path+".ctrl",
		"--flags", "not-need-init,startup-clear")
	if err := cmd.Start(); err != nil {
		e.tb.Fatal(err)
	}
	e.cmd = cmd
	e.tb.Cleanup(e.stop)
	for deadline, tick := time.Now().Add(time.Minute), time.Tick(5*time.Millisecond); ; <-tick {
		conn, err := net.Dial("unix", e.Path)
		if err == nil {
			conn.Close()
			return
		}
		if time.Now().After(deadline) {
			e.tb.Fatalf("swtpm does not listen: %v", err)
		}
	}
}

func (e *Emulator) stop() {
	if e.cmd != nil {
		_ = e.cmd.Process.Kill()
		_ = e.cmd.Wait()
		_ = os.Remove(e.Path)
		e.cmd = nil
	}
}

// Soft is a tpm.Key in memory, for tests in simulated time.
type Soft struct{ Private *ecdh.PrivateKey }

// NewSoft returns a new key.
func NewSoft(tb testing.TB) Soft {
	k, err := ecdh.P256().GenerateKey(rand.Reader)
	if err != nil {
		tb.Fatal(err)
	}
	return Soft{k}
}

// Public implements tpm.Key.
func (s Soft) Public(context.Context) (*ecdh.PublicKey, error) { return s.Private.PublicKey(), nil }

// ECDH implements tpm.Key.
func (s Soft) ECDH(_ context.Context, own, remote *ecdh.PublicKey) ([]byte, error) {
	if !own.Equal(s.Private.PublicKey()) {
		return nil, tpm.ErrOtherKey
	}
	return s.Private.ECDH(remote)
}
