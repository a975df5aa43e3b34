package awskms

import (
	"errors"
	"net/http"

	"github.com/lockstep-kms/lockstep/api/aws"
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/validate"
)

// exception is an error as AWS KMS reports it. SDKs decide from the name and the status whether to retry. Like AWS KMS,
// the door sends client errors with status 400, even where AWS's API definition lists another status.
type exception struct {
	name        string
	status      int
	omitMessage bool // whether AWS KMS sends the error without a message
}

func clientException(name string) exception {
	return exception{name: name, status: http.StatusBadRequest}
}

// retryableException is the exception for every failure that may go away if the client retries, on this node or
// another.
var retryableException = exception{name: "DependencyTimeoutException", status: http.StatusServiceUnavailable}

// exceptions maps every error code to an exception. The codes for key shares and initialization belong to the system
// door and never reach this door. They are listed so that the map is complete.
var exceptions = map[kms.Code]exception{
	kms.CodeInvalidRequest:         clientException("SerializationException"),
	kms.CodeValidation:             clientException("ValidationException"),
	kms.CodeUnsupported:            clientException("UnsupportedOperationException"),
	kms.CodeLevelNotTaken:          clientException("UnsupportedOperationException"),
	kms.CodeInvalidCiphertext:      {"InvalidCiphertextException", http.StatusBadRequest, true},
	kms.CodeInvalidSignature:       {"KMSInvalidSignatureException", http.StatusBadRequest, true},
	kms.CodeInvalidMac:             {"KMSInvalidMacException", http.StatusBadRequest, true},
	kms.CodeIncorrectKey:           clientException("IncorrectKeyException"),
	kms.CodeInvalidKeyID:           clientException("NotFoundException"),
	kms.CodeInvalidARN:             clientException("InvalidArnException"),
	kms.CodeInvalidAliasName:       clientException("ValidationException"),
	kms.CodeInvalidMarker:          clientException("InvalidMarkerException"),
	kms.CodeInvalidTag:             clientException("TagException"),
	kms.CodeMalformedPolicy:        clientException("MalformedPolicyDocumentException"),
	kms.CodeInvalidGrantID:         clientException("InvalidGrantIdException"),
	kms.CodeInvalidGrantToken:      clientException("InvalidGrantTokenException"),
	kms.CodeInvalidImportToken:     clientException("InvalidImportTokenException"),
	kms.CodeExpiredImportToken:     clientException("ExpiredImportTokenException"),
	kms.CodeIncorrectKeyMaterial:   clientException("IncorrectKeyMaterialException"),
	kms.CodeInvalidIdentityToken:   clientException("ValidationException"),
	kms.CodeIssuerUnreachable:      clientException("ValidationException"),
	kms.CodeDeleteConflict:         clientException("ConflictException"),
	kms.CodeApprovalRequired:       clientException("AccessDeniedException"),
	kms.CodeAccessDenied:           clientException("AccessDeniedException"),
	kms.CodeNotFound:               clientException("NotFoundException"),
	kms.CodeCustomKeyStoreNotFound: clientException("CustomKeyStoreNotFoundException"),
	kms.CodeKeyStoreState:          clientException("CustomKeyStoreInvalidStateException"),
	kms.CodeKeyStoreNameInUse:      clientException("CustomKeyStoreNameInUseException"),
	kms.CodeKeyStoreHasKeys:        clientException("CustomKeyStoreHasCMKsException"),
	kms.CodeKeyStoreFailed:         clientException("KMSInvalidStateException"),
	kms.CodeXksURIInUse:            clientException("XksProxyUriInUseException"),
	kms.CodeXksUnreachable:         clientException("XksProxyUriUnreachableException"),
	kms.CodeXksCredential:          clientException("XksProxyIncorrectAuthenticationCredentialException"),
	kms.CodeXksConfiguration:       clientException("XksProxyInvalidConfigurationException"),
	kms.CodeXksResponse:            clientException("XksProxyInvalidResponseException"),
	kms.CodeXksKeyInUse:            clientException("XksKeyAlreadyInUseException"),
	kms.CodeXksKeyNotFound:         clientException("XksKeyNotFoundException"),
	kms.CodeXksKeyInvalid:          clientException("XksKeyInvalidConfigurationException"),
	kms.CodeMethodNotAllowed:       clientException("UnknownOperationException"),
	kms.CodeKeyDisabled:            clientException("DisabledException"),
	kms.CodeInvalidState:           clientException("KMSInvalidStateException"),
	kms.CodeInvalidKeyUsage:        clientException("InvalidKeyUsageException"),
	kms.CodeAlreadyExists:          clientException("AlreadyExistsException"),
	kms.CodeConflict:               clientException("ConflictException"),
	kms.CodeIdempotencyMismatch:    clientException("ConflictException"),
	kms.CodeDryRun:                 clientException("DryRunOperationException"),
	kms.CodeLimitExceeded:          clientException("LimitExceededException"),
	kms.CodeThrottled:              clientException("ThrottlingException"),
	kms.CodeTooLarge:               {name: "RequestEntityTooLargeException", status: http.StatusRequestEntityTooLarge},
	kms.CodeUnsupportedEncoding:    clientException("SerializationException"),
	kms.CodeIndexNotReached:        retryableException,
	kms.CodeNotInitialized:         retryableException,
	kms.CodeSealed:                 retryableException,
	kms.CodeNoLease:                retryableException,
	kms.CodeNoQuorum:               retryableException,
	kms.CodeCannotConfirm:          retryableException,
	kms.CodeAuditBlocked:           retryableException,
	kms.CodeUnavailable:            retryableException,
	kms.CodeOutcomeUnknown:         {name: "KMSInternalException", status: http.StatusInternalServerError},
	kms.CodeInternal:               {name: "KMSInternalException", status: http.StatusInternalServerError},
	kms.CodeUnauthenticated:        clientException("UnrecognizedClientException"),
	kms.CodeInvalidShare:           clientException("ValidationException"),
	kms.CodeShareOtherCluster:      clientException("ValidationException"),
	kms.CodeShareSuperseded:        clientException("ValidationException"),
	kms.CodeShareDuplicate:         clientException("ValidationException"),
	kms.CodeShareWrong:             clientException("ValidationException"),
	kms.CodeAlreadyInitialized:     clientException("ConflictException"),
}

// authExceptionNames maps each kind of authentication failure to its AWS exception name.
var authExceptionNames = map[auth.FailureKind]string{
	auth.FailureMissing:      "MissingAuthenticationTokenException",
	auth.FailureUnknown:      "UnrecognizedClientException",
	auth.FailureMismatch:     "InvalidSignatureException",
	auth.FailureSkew:         "InvalidSignatureException",
	auth.FailureIncomplete:   "IncompleteSignatureException",
	auth.FailureInvalidToken: "UnrecognizedClientException",
	auth.FailureExpired:      "ExpiredTokenException",
}

// exceptionOf returns the exception and message with which AWS KMS would report err.
func exceptionOf(err error) (exception, string) {
	if f, ok := aws.Failure(err); ok {
		if name := authExceptionNames[f.Kind]; name != "" {
			return clientException(name), f.Message
		}
	}
	e := kms.AsError(err)
	x, known := exceptions[e.Code]
	if !known {
		x = exceptions[kms.CodeInternal]
	}
	if e == errReservedAlias {
		x.name = "NotAuthorizedException"
	}
	if e.Code == kms.CodeInvalidCiphertext && errors.Is(e, kms.ErrKeyStore) {
		x = exceptions[kms.CodeKeyStoreFailed] // AWS KMS reports it like any other error of a proxy.
	}
	hasAdvice := errors.Is(e, validate.ErrNoAlgorithm)
	if (x.omitMessage && !hasAdvice) || e.Unexplained {
		return x, ""
	}
	return x, e.Message
}
