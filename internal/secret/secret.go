// Package secret protects data that must not leak. It provides bytes that redact themselves, memory that is neither
// swapped nor dumped, and process hardening.
//
// A value of this package's types never shows its bytes through fmt, log/slog, encoding/json or a text encoding. A
// Locked region is outside the Go heap, is wiped before it is unmapped, and is locked into memory unless the operator
// has allowed otherwise.
//
// The package cannot guarantee that Go keeps no copy: cipher key schedules, strings and a caller's own copies remain
// until the garbage collector reuses their memory. fmt cannot call methods on unexported struct fields, so a struct
// with Bytes in an unexported field must redact itself.
//
// The most important invariant is that a secret becomes text only through an explicit string(b) or copy, which a
// reviewer can search for.
package secret

import (
	"crypto/subtle"
	"fmt"
	"log/slog"
)

const redacted = "[redacted]"

// Bytes is a secret on the heap. Its length is not secret. Convert it with []byte(b) or string(b) where the actual
// bytes are needed.
type Bytes []byte

// Wipe overwrites the bytes with zeros.
func (b Bytes) Wipe() { clear(b) }

// String returns a fixed text instead of the bytes.
func (b Bytes) String() string { return redacted }

// GoString returns a fixed text instead of the bytes.
func (b Bytes) GoString() string { return redacted }

// Format writes "[redacted]" instead of the bytes for every verb, including the numeric verbs.
func (b Bytes) Format(f fmt.State, _ rune) { _, _ = f.Write([]byte(redacted)) }

// LogValue returns a fixed text instead of the bytes.
func (b Bytes) LogValue() slog.Value { return slog.StringValue(redacted) }

// MarshalJSON returns a fixed text instead of the bytes.
func (b Bytes) MarshalJSON() ([]byte, error) { return []byte(`"` + redacted + `"`), nil }

// MarshalText returns a fixed text instead of the bytes.
func (b Bytes) MarshalText() ([]byte, error) { return []byte(redacted), nil }

// Equal reports whether a and b are the same bytes, in time that depends on their lengths only.
func Equal(a, b []byte) bool { return subtle.ConstantTimeCompare(a, b) == 1 }

// Wipe overwrites b with zeros.
func Wipe(b []byte) { clear(b) }
