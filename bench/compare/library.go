package main

import (
	"crypto"
	"crypto/aes"
	"crypto/cipher"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"errors"
	"runtime"
	"sync/atomic"
	"syscall"
	"time"

	"filippo.io/mldsa"
	"github.com/decred/dcrd/dcrec/secp256k1/v4"
	koblitz "github.com/decred/dcrd/dcrec/secp256k1/v4/ecdsa"
	"golang.org/x/sync/errgroup"
)

// libraryCall does the cryptography of one request with the libraries alone. It uses none of Lockstep's code, so that
// waste in that code shows in the ratio. It is safe for concurrent use.
type libraryCall func() error

// libraryMaker generates a key and returns a call that uses it.
type libraryMaker func() (libraryCall, error)

// cpuPerCall repeats the call for the given time, and returns the CPU time of one call in microseconds. It keeps all
// cores busy, as a loaded server does, because virtual cores often slow each other down.
func (call libraryCall) cpuPerCall(duration time.Duration) (float64, error) {
	runtime.GC() // The garbage of the load generator must not be collected at the call's expense.
	var before, after syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &before); err != nil {
		return 0, err
	}
	var stop atomic.Bool
	var calls atomic.Int64
	var group errgroup.Group
	time.AfterFunc(duration, func() { stop.Store(true) })
	for range runtime.GOMAXPROCS(0) {
		group.Go(func() error {
			for n := int64(1); ; n++ {
				if err := call(); err != nil || stop.Load() {
					calls.Add(n)
					return err
				}
			}
		})
	}
	err := errors.Join(group.Wait(), syscall.Getrusage(syscall.RUSAGE_SELF, &after))
	spent := after.Utime.Nano() + after.Stime.Nano() - before.Utime.Nano() - before.Stime.Nano()
	return float64(spent) / float64(time.Microsecond) / float64(calls.Load()), err
}

func randomBytes() []byte {
	b := make([]byte, 32)
	rand.Read(b)
	return b
}

// deriveCipher returns AES-GCM under a key that is derived for one message.
func deriveCipher(key, salt []byte) (cipher.AEAD, error) {
	derived, err := hkdf.Key(sha256.New, key, salt, "enc/v1", 64)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(derived[:32])
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

func bareDecrypt() (libraryCall, error) {
	key, salt := randomBytes(), randomBytes()
	gcm, err := deriveCipher(key, salt)
	if err != nil {
		return nil, err
	}
	ciphertext := gcm.Seal(nil, nil, randomBytes(), nil)
	return func() error {
		gcm, err := deriveCipher(key, salt)
		if err == nil {
			_, err = gcm.Open(nil, nil, ciphertext, nil)
		}
		return err
	}, nil
}

func bareDataKey() (libraryCall, error) {
	key := randomBytes()
	return func() error {
		gcm, err := deriveCipher(key, randomBytes())
		if err == nil {
			gcm.Seal(nil, nil, randomBytes(), nil)
		}
		return err
	}, nil
}

func bareMac() (libraryCall, error) {
	key, message := randomBytes(), randomBytes()
	return func() error {
		h := hmac.New(sha256.New, key)
		h.Write(message)
		h.Sum(nil)
		return nil
	}, nil
}

// bareSign returns a call that signs 32 bytes, after hashing them if the options name a hash.
func bareSign(key crypto.Signer, options crypto.SignerOpts) libraryCall {
	message := randomBytes()
	return func() error {
		_, err := crypto.SignMessage(key, rand.Reader, message, options)
		return err
	}
}

func bareRSA(bits int) libraryMaker {
	return func() (libraryCall, error) {
		key, err := rsa.GenerateKey(rand.Reader, bits)
		return bareSign(key, &rsa.PSSOptions{SaltLength: rsa.PSSSaltLengthEqualsHash, Hash: crypto.SHA256}), err
	}
}

func bareECDSA(curve elliptic.Curve, hash crypto.Hash) libraryMaker {
	return func() (libraryCall, error) {
		key, err := ecdsa.GenerateKey(curve, rand.Reader)
		return bareSign(key, hash), err
	}
}

func bareEd25519() (libraryCall, error) {
	_, key, err := ed25519.GenerateKey(rand.Reader)
	return bareSign(key, crypto.Hash(0)), err
}

func bareMLDSA(parameters mldsa.Parameters) libraryMaker {
	return func() (libraryCall, error) {
		key, err := mldsa.GenerateKey(parameters)
		return bareSign(key, crypto.Hash(0)), err
	}
}

func bareSecp256k1() (libraryCall, error) {
	key, err := secp256k1.GeneratePrivateKey()
	message := randomBytes()
	return func() error {
		sum := sha256.Sum256(message)
		koblitz.Sign(key, sum[:]).Serialize()
		return nil
	}, err
}
