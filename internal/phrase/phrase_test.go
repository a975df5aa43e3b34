package phrase

import (
	"testing"
)

func TestPhrasesNeverChange(t *testing.T) {
	for released, now := range map[string]string{
		"nothing at this path":         NoRoute,
		" GET":                         NoSimilarRoute,
		"unknown member":               UnknownMember,
		"no query parameter":           UnknownParameter,
		"not trusted":                  NotTrusted,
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
