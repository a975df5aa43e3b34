// Package redact has the types of secrets inside messages. Programs know them by their names in package kms.
package redact

import (
	"fmt"
	"io"
	"log/slog"
)

// Sensitive is plaintext or a secret inside a request or answer. It is base64 in JSON and redacted
// everywhere else. What fmt never asks a value for shows it nevertheless: %w where no error is wrapped
// (vet refuses that) and a field that is not exported.
type Sensitive []byte

const redacted = "[redacted]"

// String implements fmt.Stringer without the content.
func (Sensitive) String() string { return redacted }

// GoString implements fmt.GoStringer without the content.
func (Sensitive) GoString() string { return redacted }

// Format implements fmt.Formatter without the content: for every verb, the numeric ones too.
func (Sensitive) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, redacted) }

// LogValue implements slog.LogValuer without the content.
func (Sensitive) LogValue() slog.Value { return slog.StringValue(redacted) }

// SensitiveString is a secret that is text, such as a secret access key. It is redacted as Sensitive is;
// %p, which vet refuses too, shows it as well.
type SensitiveString string

// String implements fmt.Stringer without the content.
func (SensitiveString) String() string { return redacted }

// GoString implements fmt.GoStringer without the content.
func (SensitiveString) GoString() string { return redacted }

// Format implements fmt.Formatter without the content: for every verb, the numeric ones too.
func (SensitiveString) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, redacted) }

// LogValue implements slog.LogValuer without the content.
func (SensitiveString) LogValue() slog.Value { return slog.StringValue(redacted) }
