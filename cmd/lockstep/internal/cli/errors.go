package cli

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/internal/text"
)

// usageError is an error in the command line: exit status 2.
type usageError struct{ error }

// Unwrap returns the error inside.
func (e usageError) Unwrap() error { return e.error }

// Misuse returns an error in the command line.
func Misuse(format string, args ...any) error { return usageError{fmt.Errorf(format, args...)} }

// WrongUse returns err as an error in the command line.
func WrongUse(err error) error { return usageError{err} }

// IsMisuse reports whether err is an error in the command line.
func IsMisuse(err error) bool {
	_, wrong := errors.AsType[usageError](err)
	return wrong
}

// Remedy returns err with what to do about it, where the error itself cannot know: it comes from a library, and the cause is a setting
// of this program.
func (a *App) Remedy(err error) error {
	if e, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		if errors.As(e.Err, new(x509.HostnameError)) {
			return fmt.Errorf("%w: use an address that the certificate names ('lockstep cert server --host' makes one for others)", err)
		}
		if file := a.Given(a.caCert, "LOCKSTEP_CACERT", ""); file != "" {
			return fmt.Errorf("%w: %s, which LOCKSTEP_CACERT or --cacert names, does not hold the CA of this certificate", err, file)
		}
		return fmt.Errorf("%w: set LOCKSTEP_CACERT to the PEM file of the CA that signed the nodes' certificates", err)
	}
	if errors.Is(err, http.ErrSchemeMismatch) {
		return fmt.Errorf("%w: the node serves plain HTTP; write http:// in LOCKSTEP_ADDR", err)
	}
	return err
}

// OneLine returns the text of err on one line, as a terminal may show it.
func OneLine(err error) string {
	line := strings.Join(strings.FieldsFunc(err.Error(), func(r rune) bool { return r == '\n' || r == '\r' }), "; ")
	return string(text.Shown([]byte(line)))
}

// Passing reports whether err says that the cluster cannot be reached or cannot serve at present, as opposed to refusing the request.
func Passing(err error) bool {
	switch e := err.(type) {
	case *client.Error:
		return e.Status == http.StatusTooManyRequests || e.Status >= http.StatusInternalServerError
	case *url.Error, *net.OpError:
		return true
	case interface{ Unwrap() []error }:
		return slices.ContainsFunc(e.Unwrap(), Passing)
	case interface{ Unwrap() error }:
		return Passing(e.Unwrap())
	}
	return errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, context.DeadlineExceeded)
}
