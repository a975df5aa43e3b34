package tpm

import (
	"context"
	"crypto/ecdh"
	"crypto/fips140"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"slices"
	"time"

	"github.com/google/go-tpm/tpm2"
	"github.com/google/go-tpm/tpm2/transport"

	"github.com/lockstep-kms/lockstep/internal/hung"
	"github.com/lockstep-kms/lockstep/internal/secret"
)

const (
	coordinateSize = 32
	socketTimeout  = time.Minute // deadline for all commands of one call; a device uses its driver's timeouts
)

// template returns the template of the key. A TPM derives a primary key from its owner seed and the template, so the
// key is the same every time and needs no storage. The template must never change, because any change yields a
// different key.
func template() tpm2.TPMTPublic {
	return tpm2.TPMTPublic{
		Type:    tpm2.TPMAlgECC,
		NameAlg: tpm2.TPMAlgSHA256,
		ObjectAttributes: tpm2.TPMAObject{FixedTPM: true, FixedParent: true, SensitiveDataOrigin: true, UserWithAuth: true, Decrypt: true,
			// NoDA exempts the key from the TPM's dictionary attack lockout, which counts power cuts as failed
			// attempts.
			NoDA: true},
		Parameters: tpm2.NewTPMUPublicParms(tpm2.TPMAlgECC, &tpm2.TPMSECCParms{CurveID: tpm2.TPMECCNistP256}),
		Unique:     tpm2.NewTPMUPublicID(tpm2.TPMAlgECC, &tpm2.TPMSECCPoint{X: tpm2.TPM2BECCParameter{Buffer: []byte("lockstep/seal/tpm/1")}}),
	}
}

// Device is a Key that is held in a TPM. It is safe for concurrent use.
type Device struct {
	path string
	busy chan struct{} // semaphore of capacity 1, so that a hung TPM blocks at most one goroutine
}

// At returns the TPM at a path: a device such as /dev/tpmrm0, or the Unix socket of an emulator. The path is opened at
// each use.
func At(path string) *Device { return &Device{path: path, busy: make(chan struct{}, 1)} }

// Public implements Key.
func (d *Device) Public(ctx context.Context) (*ecdh.PublicKey, error) {
	point, err := d.runWithKey(ctx, func(k loadedKey) ([]byte, error) { return k.public.Bytes(), nil })
	if err != nil {
		return nil, err
	}
	return ecdh.P256().NewPublicKey(point)
}

// ECDH implements Key.
func (d *Device) ECDH(ctx context.Context, own, remote *ecdh.PublicKey) ([]byte, error) {
	return d.runWithKey(ctx, func(k loadedKey) ([]byte, error) {
		// Check the public key before starting a session, because the session's salt is encrypted to it. An attacker on
		// the TPM's bus could have substituted another key.
		if !k.public.Equal(own) {
			return nil, ErrOtherKey
		}
		session := tpm2.HMAC(tpm2.TPMAlgSHA256, 16, tpm2.Salted(k.handle, *k.area), tpm2.AESEncryption(128, tpm2.EncryptInOut))
		point := remote.Bytes()[1:]
		answer, err := tpm2.ECDHZGen{
			KeyHandle: tpm2.AuthHandle{Handle: k.handle, Name: k.name, Auth: session},
			InPoint: tpm2.New2B(tpm2.TPMSECCPoint{
				X: tpm2.TPM2BECCParameter{Buffer: point[:coordinateSize]},
				Y: tpm2.TPM2BECCParameter{Buffer: point[coordinateSize:]},
			}),
		}.Execute(k.tpm)
		if err != nil {
			return nil, err
		}
		defer secret.Wipe(answer.OutPoint.Bytes())
		shared, err := answer.OutPoint.Contents()
		if err != nil {
			return nil, err
		}
		defer secret.Wipe(shared.X.Buffer)
		defer secret.Wipe(shared.Y.Buffer)
		return padCoordinate(shared.X), nil
	})
}

// loadedKey is the key while it is loaded in a TPM.
type loadedKey struct {
	tpm    transport.TPM
	handle tpm2.TPMHandle
	name   tpm2.TPM2BName
	area   *tpm2.TPMTPublic
	public *ecdh.PublicKey
}

// runWithKey loads the key into the TPM and runs f, in a separate goroutine. A TPM command cannot be interrupted, so if
// ctx ends, runWithKey returns and leaves the goroutine running.
func (d *Device) runWithKey(ctx context.Context, f func(loadedKey) ([]byte, error)) ([]byte, error) {
	select {
	case d.busy <- struct{}{}:
	case <-ctx.Done():
		return nil, fmt.Errorf("the TPM at %s does not respond: %w", d.path, ctx.Err())
	}

	out, err := hung.Call(ctx, nil, func() (secret.Bytes, error) {
		defer func() { <-d.busy }()
		return d.run(f)
	})
	switch {
	case err == nil:
		return out, nil
	case err == ctx.Err():
		return nil, fmt.Errorf("the TPM at %s does not respond: %w", d.path, err)
	}
	return nil, fmt.Errorf("the TPM at %s: %w", d.path, withRemedy(err))
}

func (d *Device) run(f func(loadedKey) ([]byte, error)) (out []byte, err error) {
	if fips140.Enforced() {
		return nil, errors.New("its encrypted sessions use AES-CFB, which GODEBUG=fips140=only forbids; use fips140=on")
	}
	conn, err := open(d.path)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return withKey(transport.FromReadWriter(conn), f)
}

func withKey(t transport.TPM, f func(loadedKey) ([]byte, error)) (out []byte, err error) {
	defer func() {
		if recover() != nil { // The library trusts the lengths and algorithms in responses, and may panic.
			out, err = nil, errors.New("its response cannot be read")
		}
	}()
	made, err := tpm2.CreatePrimary{PrimaryHandle: tpm2.TPMRHOwner, InPublic: tpm2.New2B(template())}.Execute(t)
	if err != nil {
		return nil, err
	}
	// Unload the key afterwards, because a TPM may have room for only three.
	defer tpm2.FlushContext{FlushHandle: made.ObjectHandle}.Execute(t)
	k := loadedKey{tpm: t, handle: made.ObjectHandle, name: made.Name}
	if k.area, err = made.OutPublic.Contents(); err != nil {
		return nil, err
	}
	point, err := k.area.Unique.ECC()
	if err != nil {
		return nil, err
	}
	if k.public, err = ecdh.P256().NewPublicKey(slices.Concat([]byte{4}, padCoordinate(point.X),
		padCoordinate(point.Y))); err != nil {
		return nil, err
	}
	return f(k)
}

// padCoordinate returns a copy of a coordinate, restoring any leading zeros that the TPM omitted.
func padCoordinate(c tpm2.TPM2BECCParameter) []byte {
	return slices.Concat(make([]byte, max(0, coordinateSize-len(c.Buffer))), c.Buffer)
}

// open opens a TPM device or socket. It rejects regular files and disks, so that a mistyped path cannot overwrite data
// with TPM commands.
func open(path string) (io.ReadWriteCloser, error) {
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return nil, err
	case info.Mode()&fs.ModeCharDevice != 0:
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		if err != nil {
			return nil, err
		}
		// Calling Fd puts the file in blocking mode, in which Linux runs a TPM command within the write call. In
		// non-blocking mode, go-tpm polls for the response and fails if a signal interrupts the poll.
		f.Fd()
		return f, nil
	case info.Mode()&fs.ModeSocket == 0:
		return nil, errors.New("the path is neither a TPM device nor a socket")
	}
	conn, err := net.DialTimeout("unix", path, socketTimeout)
	if err != nil {
		return nil, err
	}
	_ = conn.SetDeadline(time.Now().Add(socketTimeout)) // This fails only on a closed connection.
	return conn, nil
}

// withRemedy adds advice to common TPM errors. It never advises clearing the TPM, because that destroys the keys of
// other programs, such as disk encryption keys.
func withRemedy(err error) error {
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%w; enable the TPM in the firmware, and pass the device to the node's service or container", err)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w; add the node's user to the device's group, usually tss", err)
	case errors.Is(err, tpm2.TPMRCBadAuth), errors.Is(err, tpm2.TPMRCHierarchy):
		return fmt.Errorf("its owner hierarchy has a password or is disabled, so use another provider on this machine (%w)", err)
	case errors.Is(err, tpm2.TPMRCObjectMemory), errors.Is(err, tpm2.TPMRCSessionMemory):
		return fmt.Errorf("%w; use the kernel's resource manager, /dev/tpmrm0", err)
	}
	return err
}
