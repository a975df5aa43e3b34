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
	"github.com/lockstep-kms/lockstep/kms"
)

// usageError is an error in the command line. It causes exit status 2.
type usageError struct{ error }

// Unwrap returns the wrapped error.
func (e usageError) Unwrap() error { return e.error }

// UsageErrorf formats an error that reports a mistake in the command line. Such an error causes exit status 2.
func UsageErrorf(format string, args ...any) error { return usageError{fmt.Errorf(format, args...)} }

// AsUsageError marks err as an error in the command line.
func AsUsageError(err error) error { return usageError{err} }

// IsUsageError reports whether err is an error in the command line.
func IsUsageError(err error) bool {
	_, wrong := errors.AsType[usageError](err)
	return wrong
}

// WithAdvice adds advice to errors that come from a wrong setting, such as a missing CA certificate or identity. It
// also aims the commands that any error suggests.
func (a *App) WithAdvice(err error) error {
	if err = a.explain(a.explainEmptyNode(err)); err == nil {
		return nil
	}
	return aimedError{err, a.Aim(err.Error())}
}

func (a *App) explain(err error) error {
	if e, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		if invalid, ok := errors.AsType[x509.CertificateInvalidError](e.Err); ok && invalid.Reason == x509.Expired {
			return fmt.Errorf("%w: check this machine's clock. If the node's API certificate or its CA has expired, "+
				"run 'lockstep cert renew FILE --ca DIR' and install the renewed file", err)
		}
		if errors.As(e.Err, new(x509.HostnameError)) {
			return fmt.Errorf("%w: use an address listed in the certificate "+
				"(to add an address, run 'lockstep cert renew --host')", err)
		}
		if file := a.FlagOrEnv(a.caCert, "LOCKSTEP_CACERT", ""); file != "" &&
			file == a.fromProfile("LOCKSTEP_CACERT") {
			return fmt.Errorf("%w: %s (from the profile) does not contain the CA of this certificate", err, file)
		} else if file != "" {
			return fmt.Errorf("%w: %s (from LOCKSTEP_CACERT or --cacert) does not contain the CA of this "+
				"certificate", err, file)
		}
		return fmt.Errorf("%w: set LOCKSTEP_CACERT to the PEM file of the CA that signed the nodes' certificates", err)
	}
	if errors.Is(err, http.ErrSchemeMismatch) {
		return fmt.Errorf("%w: the node serves plain HTTP; use http:// in LOCKSTEP_ADDR", err)
	}
	if kms.ReasonOf(err) == kms.ReasonUnknownRoute {
		return fmt.Errorf("%w: the node does not support this request, and did not run it. "+
			"It may be running an older release; see 'lockstep status'", err)
	}
	return a.explainUnauthenticated(err)
}

// OneLine returns the text of err on one line, escaped for display on a terminal.
func OneLine(err error) string {
	line := strings.Join(strings.FieldsFunc(err.Error(), func(r rune) bool { return r == '\n' || r == '\r' }), "; ")
	return string(text.EscapeInvisible([]byte(line)))
}

// IsTransient reports whether err says that the cluster cannot be reached or cannot serve at present, as opposed to
// refusing the request.
func IsTransient(err error) bool {
	switch e := err.(type) {
	case *client.Error:
		return e.Status == http.StatusTooManyRequests || e.Status >= http.StatusInternalServerError
	case *url.Error, *net.OpError:
		return true
	case interface{ Unwrap() []error }:
		return slices.ContainsFunc(e.Unwrap(), IsTransient)
	case interface{ Unwrap() error }:
		return IsTransient(e.Unwrap())
	}
	return errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, context.DeadlineExceeded)
}
