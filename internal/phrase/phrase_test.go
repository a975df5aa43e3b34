package phrase

import (
	"errors"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

func TestPhrasesNeverChange(t *testing.T) {
	for released, now := range map[string]string{
		"nothing at this path":         NoRoute,
		" GET":                         NoSimilarRoute,
		"unknown member":               UnknownMember,
		"no query parameter":           UnknownParameter,
		"not trusted":                  NotTrusted,
		"path is already in use":       PathInUse,
		"this node is cut off":         CutOff,
		"this node is short of memory": MemoryLow,
		"an account is full":           AccountFull,
		"a KMIP client's certificate":  KMIPCertificate,
		"certificate has expired":      CertificateExpired,
		"certificate ends":             CertificateExpiring,
		"is pending deletion here":     PendingDeletion,
		"deleted version":              DeletedVersion,
		". To undo":                    Undo,
		"too little free disk space":   DiskLow,
		"the data disk is full":        DiskFull,
	} {
		if now != released {
			t.Errorf("released programs look for %q, not %q", released, now)
		}
	}
}

// The messages are those of releases 1 to 4.
func TestIsOlderNode(t *testing.T) {
	missing := func(message string) error { return kms.Errorf(kms.CodeNotFound, "%s", message) }
	invalid := func(message string) error { return kms.Errorf(kms.CodeInvalidRequest, "%s", message) }
	for _, tt := range []struct {
		err    error
		detail string
		want   bool
	}{
		{missing("There is nothing at this path; GET /v1/openapi.json lists what there is."), NoSimilarRoute, true},
		{missing("There is nothing at this path."), NoSimilarRoute, false},
		{invalid(`The body holds the unknown member "end_tokens".`), "end_tokens", true},
		{invalid(`The body holds the unknown member "expected".`), "end_tokens", false},
		{invalid(`This path takes no query parameter "resource".`), "", true},
		{invalid(`The query parameter "limit" is not a number.`), "", false},
		{missing(UnknownMember), "", false},
		{errors.New(NoRoute), "", false},
		{nil, "", false},
	} {
		if got := IsOlderNode(tt.err, tt.detail); got != tt.want {
			t.Errorf("IsOlderNode(%v, %q) = %t", tt.err, tt.detail, got)
		}
	}
}
