// Package redact defines the types that hold secrets inside messages. Programs use these types through their aliases in
// package kms. It also finds secrets in text.
package redact

import (
	"fmt"
	"io"
	"log/slog"
)

// Sensitive is plaintext or a secret inside a request or response. It is encoded as base64 in JSON and redacted
// everywhere else. But fmt exposes the content in two cases, because it does not call the value's methods. One is an
// unexported struct field. The other is a misused %w verb, which vet reports.
type Sensitive []byte

const redacted = "[redacted]"

// String implements fmt.Stringer and hides the content.
func (Sensitive) String() string { return redacted }

// GoString implements fmt.GoStringer and hides the content.
func (Sensitive) GoString() string { return redacted }

// Format implements fmt.Formatter and hides the content for every verb, including numeric verbs.
func (Sensitive) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, redacted) }

// LogValue implements slog.LogValuer and hides the content.
func (Sensitive) LogValue() slog.Value { return slog.StringValue(redacted) }

// SensitiveString is a textual secret, such as a secret access key. It is redacted like Sensitive, except that the %p
// verb also exposes it. Vet reports that misuse too.
type SensitiveString string

// String implements fmt.Stringer and hides the content.
func (SensitiveString) String() string { return redacted }

// GoString implements fmt.GoStringer and hides the content.
func (SensitiveString) GoString() string { return redacted }

// Format implements fmt.Formatter and hides the content for every verb, including numeric verbs.
func (SensitiveString) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, redacted) }

// LogValue implements slog.LogValuer and hides the content.
func (SensitiveString) LogValue() slog.Value { return slog.StringValue(redacted) }
