package provider

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/lockstep-kms/lockstep/internal/aead"
	"github.com/lockstep-kms/lockstep/internal/hung"
	"github.com/lockstep-kms/lockstep/internal/platform"
	"github.com/lockstep-kms/lockstep/internal/secret"
)

// A key file is one line: the header, and the key as 64 hexadecimal digits.
const (
	fileHeader  = "lockstep-unseal-key-1 "
	fileSize    = len(fileHeader) + 2*keySize
	labelFile   = "lockstep/seal/key-file/1"
	labelFileID = "lockstep/seal/key-file-id/1"
)

// fileTimeout is below the 15 seconds that clients wait, so that they learn why adding a key failed.
const fileTimeout = 10 * time.Second

// onReadOnlyMount is a variable so that tests can fake a read-only mount, which they may lack the privileges to create.
var onReadOnlyMount = readOnlyMount

// statKeyFile is a variable so that tests can fake a hung mount.
var statKeyFile = os.Stat

// keyFile is a Provider whose key is in a file. The file is read on every use, because its disk may be mounted after
// the node starts.
type keyFile struct {
	path  string
	mount *hung.Guard
	turn  chan struct{} // full until a read returns or times out, because only a timeout tells the guard of a hang
}

func newKeyFile(path string) keyFile { return keyFile{path, new(hung.Guard), make(chan struct{}, 1)} }

// WriteFile creates a file with a new key, readable only by its owner. It fails if the file exists.
func WriteFile(path string) (err error) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	text := make([]byte, 0, fileSize+1)
	defer func() { secret.Wipe(text[:cap(text)]) }()
	key := make([]byte, keySize)
	defer secret.Wipe(key)
	rand.Read(key)
	text = append(hex.AppendEncode(append(text, fileHeader...), key), '\n')
	_, err = f.Write(text)
	if err = errors.Join(err, f.Sync(), f.Close()); err == nil {
		err = platform.SyncDir(filepath.Dir(path))
	}
	if err != nil {
		err = errors.Join(err, os.Remove(path))
	}
	return err
}

// readInTime is like read, but gives up on a hung mount.
func (k keyFile) readInTime(ctx context.Context) (secret.Bytes, error) {
	ctx, cancel := context.WithTimeout(ctx, fileTimeout)
	defer cancel()

	key, err := k.readInTurn(ctx)
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return nil, fmt.Errorf("the file system of %s does not respond: %w", k.path, err)
	}
	return key, err
}

func (k keyFile) readInTurn(ctx context.Context) (secret.Bytes, error) {
	select {
	case k.turn <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}

	return hung.Call(ctx, nil, func() (secret.Bytes, error) {
		defer func() { <-k.turn }() // The read keeps its turn even if the caller leaves.
		return hung.Within(fileTimeout, k.mount, k.read)
	})
}

// read returns the key. The caller must wipe it.
func (k keyFile) read() (secret.Bytes, error) {
	info, err := statKeyFile(k.path)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", k.path)
	}
	// Group read permission is allowed, because it often cannot be avoided. Kubernetes' fsGroup adds it to every
	// secret, and the ACL on a systemd credential shows up as group permission.
	if mode := info.Mode().Perm(); platform.PrivateModes && mode&0o037 != 0 {
		remedy := "chmod 600, or 640"
		if onReadOnlyMount(k.path) {
			remedy = "its mount is read-only, so set the mode where it is mounted; in Kubernetes, defaultMode: 0440"
		}
		return nil, fmt.Errorf("%s has mode %04o, but must be writable only by its owner, and readable only by its "+
			"owner and group (%s)",
			k.path, mode, remedy)
	}
	f, err := os.Open(k.path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text := make([]byte, fileSize+3) // room for a CRLF, plus one byte to detect a file that is too long
	defer secret.Wipe(text)
	n, err := io.ReadFull(f, text)
	if err != nil && !errors.Is(err, io.ErrUnexpectedEOF) && !errors.Is(err, io.EOF) {
		return nil, err
	}
	key, err := parseFile(text[:n])
	if err != nil {
		return nil, fmt.Errorf("%s %w", k.path, err)
	}
	return key, nil
}

func parseFile(text []byte) (secret.Bytes, error) {
	digits, ok := bytes.CutPrefix(bytes.TrimRight(text, "\r\n"), []byte(fileHeader))
	key := make(secret.Bytes, keySize)
	if ok = ok && len(digits) == 2*keySize; ok {
		_, err := hex.Decode(key, digits)
		ok = err == nil
	}
	if !ok {
		key.Wipe()
		return nil, errors.New("is not a key file, or is damaged; 'lockstep operator auto-unseal key-file' creates one")
	}
	return key, nil
}

// keyName returns a name that identifies a key file without revealing anything about the key.
func keyName(key []byte) string {
	h := hmac.New(sha256.New, key)
	h.Write([]byte(labelFileID))
	return SchemeFile + hex.EncodeToString(h.Sum(nil)[:8])
}

// Clusters implements Provider.
func (keyFile) Clusters(context.Context) []string { return nil }

// Encrypt implements Provider.
func (k keyFile) Encrypt(ctx context.Context, cluster string, key []byte) (string, []byte, error) {
	own, err := k.readInTime(ctx)
	if err != nil {
		return "", nil, err
	}
	defer own.Wipe()
	ciphertext, err := aead.Seal(nil, own, labelFile, []byte(cluster), nil, key)
	return keyName(own), ciphertext, err
}

// Decrypt implements Provider.
func (k keyFile) Decrypt(ctx context.Context, cluster, name string, ciphertext []byte) (secret.Bytes, error) {
	own, err := k.readInTime(ctx)
	if err != nil {
		return nil, err
	}
	defer own.Wipe()
	if have := keyName(own); have != name {
		return nil, fmt.Errorf("%w: the file %s has the key %s, not %s", ErrOtherKey, k.path, have, name)
	}
	key, err := aead.Open(nil, own, labelFile, []byte(cluster), nil, ciphertext)
	if err != nil {
		return nil, fmt.Errorf("the data cannot be decrypted with the key in %s", k.path)
	}
	return key, nil
}
