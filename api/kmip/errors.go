package kmip

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/kms"
)

// reason is KMIP's Result Reason.
type reason uint32

const (
	itemNotFound          reason = 0x01
	responseTooLarge      reason = 0x02
	authenticationFailed  reason = 0x03
	invalidMessage        reason = 0x04
	operationNotSupported reason = 0x05
	missingData           reason = 0x06
	invalidField          reason = 0x07
	featureNotSupported   reason = 0x08
	cryptographicFailure  reason = 0x0A
	permissionDenied      reason = 0x0C
	formatNotSupported    reason = 0x10
	generalFailure        reason = 0x100
)

// Error lets a reason be the cause of an error that passes through the gate.
func (r reason) Error() string { return fmt.Sprintf("KMIP's reason %#x", uint32(r)) }

func (r reason) errorf(format string, args ...any) error {
	return kms.Errorf(kms.CodeInvalidRequest, format, args...).WithCause(r)
}

var reasons = map[kms.Code]reason{
	kms.CodeNotFound:        itemNotFound,
	kms.CodeTooLarge:        responseTooLarge,
	kms.CodeUnauthenticated: authenticationFailed,
	kms.CodeInvalidRequest:  invalidMessage,
	kms.CodeValidation:      invalidField,
	kms.CodeAlreadyExists:   invalidField,
	kms.CodeAccessDenied:    permissionDenied,
	kms.CodeInvalidState:    permissionDenied,

	kms.CodeApprovalRequired:  permissionDenied,
	kms.CodeInvalidCiphertext: cryptographicFailure,
	kms.CodeUnsupported:       featureNotSupported,
}

func reasonOf(err error) reason {
	own, _ := errors.AsType[reason](err)
	return cmp.Or(own, reasons[kms.CodeOf(err)], generalFailure)
}

// messageOf says why a certificate was refused. Only the holder of a registered one learns the exact reason.
func messageOf(err error) string {
	if f, ok := errors.AsType[*auth.Failure](err); ok {
		return f.Message
	}
	return kms.AsError(err).Message
}
