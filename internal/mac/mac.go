// Package mac is HMAC-SHA256 (RFC 2104) for the short messages of every request.
//
// crypto/hmac allocates half a kilobyte for each, and leaves the key in memory that nobody can wipe. So the two hashes are spelled out here.
// Long inputs go to crypto/hmac, and so does everything in FIPS mode, where the validated module has to compute.
package mac

import (
	"bytes"
	"crypto/fips140"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/subtle"
)

const maxShort = 192 // bytes of a message

var (
	innerPad        = bytes.Repeat([]byte{0x36}, sha256.BlockSize)
	innerToOuterPad = bytes.Repeat([]byte{0x36 ^ 0x5c}, sha256.BlockSize)
)

// Sum writes the MAC of the joined parts of a message to sum, which may overlap the inputs.
func Sum(sum *[sha256.Size]byte, key []byte, message ...[]byte) {
	length := 0
	for _, part := range message {
		length += len(part)
	}
	if len(key) > sha256.BlockSize || length > maxShort || fips140.Enabled() {
		standard(sum, key, message, length)
		return
	}
	var room [sha256.BlockSize + maxShort]byte
	pad := room[:sha256.BlockSize]
	copy(pad, key)
	subtle.XORBytes(pad, pad, innerPad)
	inner := pad
	for _, part := range message {
		inner = append(inner, part...)
	}
	*sum = sha256.Sum256(inner)
	subtle.XORBytes(pad, pad, innerToOuterPad)
	*sum = sha256.Sum256(append(pad, sum[:]...))
	clear(room[:])
}

// standard hands copies to crypto/hmac, or the arguments of every Sum would be moved to the heap.
func standard(sum *[sha256.Size]byte, key []byte, message [][]byte, length int) {
	all := append(make([]byte, 0, len(key)+length+len(sum)), key...)
	defer clear(all[:cap(all)])
	for _, part := range message {
		all = append(all, part...)
	}
	h := hmac.New(sha256.New, all[:len(key)])
	h.Write(all[len(key):])
	copy(sum[:], h.Sum(all[len(all):]))
}
