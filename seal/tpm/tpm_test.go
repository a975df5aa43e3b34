package tpm_test

import (
	"bytes"
	"context"
	"crypto/ecdh"
	"encoding/hex"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-tpm/tpm2"
	"github.com/google/go-tpm/tpm2/transport"

	"github.com/lockstep-kms/lockstep/seal/tpm"
	"github.com/lockstep-kms/lockstep/seal/tpm/tpmtest"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// The test cuts the power more often than a TPM tolerates failed attempts, and uses the TPM more often than it has key
// slots.
func TestOnlyThatTPMDecrypts(t *testing.T) {
	e := tpmtest.Start(t)
	device := tpm.At(e.Path)
	ciphertext := must(tpm.Encrypt(must(device.Public(t.Context())), "label", []byte("key")))
	for range 5 {
		e.PowerCycle()
		var uses sync.WaitGroup
		for range 5 {
			uses.Go(func() {
				if got, err := tpm.Decrypt(t.Context(), device, "label", ciphertext); err != nil || string(got) != "key" {
					t.Errorf("%q, %v", []byte(got), err)
				}
			})
		}
		uses.Wait()
	}
	if _, err := tpm.Decrypt(t.Context(), device, "other", ciphertext); err == nil {
		t.Error("it opens under another label")
	}
	e.Replace()
	if _, err := tpm.Decrypt(t.Context(), device, "label", ciphertext); !errors.Is(err, tpm.ErrOtherKey) {
		t.Errorf("another TPM: %v", err)
	}
}

// One coordinate in 256 begins with a zero byte, and each use involves several: in the points, the secret and the
// session's salt.
func TestLeadingZeros(t *testing.T) {
	device := tpm.At(tpmtest.Start(t).Path)
	public := must(device.Public(t.Context()))
	for range 500 {
		remote := tpmtest.NewSoft(t).Private
		if got, err := device.ECDH(t.Context(), public, remote.PublicKey()); err != nil || !bytes.Equal(got, must(remote.ECDH(public))) {
			t.Fatalf("%x, %v", got, err)
		}
	}
}

// listen serves a socket, one connection at a time.
func listen(t *testing.T, serve func(net.Conn)) string {
	dir := must(os.MkdirTemp("", "bus"))
	l := must(net.Listen("unix", filepath.Join(dir, "socket")))
	t.Cleanup(func() { l.Close(); os.RemoveAll(dir) })
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			serve(conn)
			conn.Close()
		}
	}()
	return l.Addr().String()
}

func TestNoSecretOnTheBus(t *testing.T) {
	e := tpmtest.Start(t)
	public, remote := must(tpm.At(e.Path).Public(t.Context())), tpmtest.NewSoft(t).Private
	heard := make(chan []byte, 1)
	bus := listen(t, func(node net.Conn) {
		chip := must(net.Dial("unix", e.Path))
		go func() { io.Copy(chip, node); chip.Close() }()
		var answers bytes.Buffer
		io.Copy(io.MultiWriter(&answers, node), chip)
		heard <- answers.Bytes()
	})
	shared := must(tpm.At(bus).ECDH(t.Context(), public, remote.PublicKey()))
	if all := <-heard; !bytes.Contains(all, public.Bytes()[9:33]) || bytes.Contains(all, shared[8:]) {
		t.Errorf("the secret is %x, and the TPM sent %x", shared, all)
	}
}

func TestTPMThatHangs(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	device := tpm.At(listen(t, func(net.Conn) { cancel(); <-t.Context().Done() }))
	for range 2 {
		if _, err := device.Public(ctx); err == nil || !strings.Contains(err.Error(), "does not respond") {
			t.Error(err)
		}
	}
}

func TestErrorsNameTheRemedy(t *testing.T) {
	file := filepath.Join(t.TempDir(), "data")
	if err := os.WriteFile(file, []byte("precious"), 0o600); err != nil {
		t.Fatal(err)
	}
	owned := tpmtest.Start(t)
	conn := must(net.Dial("unix", owned.Path))
	must(tpm2.HierarchyChangeAuth{AuthHandle: tpm2.TPMRHOwner, NewAuth: tpm2.TPM2BAuth{Buffer: []byte("password")}}.Execute(transport.FromReadWriter(conn)))
	conn.Close()
	for path, want := range map[string]string{file: "neither a TPM device", file + "-not": "pass the device", owned.Path: "has a password"} {
		if _, err := tpm.At(path).Public(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", path, err)
		}
	}
	if got := must(os.ReadFile(file)); string(got) != "precious" {
		t.Errorf("the file was written to: %q", got)
	}
}

// The golden ciphertext must always decrypt, and no other input may.
func FuzzDecrypt(f *testing.F) {
	key := tpmtest.Soft{Private: must(ecdh.P256().NewPrivateKey(bytes.Repeat([]byte{7}, 32)))}
	golden := must(hex.DecodeString(strings.TrimSpace(string(must(os.ReadFile("testdata/ciphertext.hex"))))))
	f.Add(golden)
	f.Add(golden[:100])
	f.Fuzz(func(t *testing.T, ciphertext []byte) {
		got, err := tpm.Decrypt(t.Context(), key, "label", ciphertext)
		if (err == nil) != bytes.Equal(ciphertext, golden) || err == nil && string(got) != "key" {
			t.Errorf("%q, %v", []byte(got), err)
		}
	})
}
