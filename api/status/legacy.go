package status

import (
	"strings"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/internal/phrase"
)

// legacyWarnings splits the single text that nodes of releases 1 to 4 send. An unknown part gets an empty code.
func legacyWarnings(text string) (all []wire.NodeWarning) {
	if text == "" {
		return nil
	}
	for part := range strings.SplitSeq(text, "; ") {
		code := legacyCode(part)
		if last := len(all) - 1; code == "" && last >= 0 && all[last].Code == "" {
			all[last].Text += "; " + part // Some warnings contain the separator.
			continue
		}
		all = append(all, wire.NodeWarning{Code: code, Text: part})
	}
	return all
}

func legacyCode(text string) wire.WarningCode {
	switch {
	case strings.HasPrefix(text, phrase.CutOff):
		return wire.WarningCutOff
	case strings.HasPrefix(text, phrase.MemoryLow):
		return wire.WarningMemoryLow
	case strings.HasPrefix(text, phrase.AccountFull):
		return wire.WarningAccountFull
	case strings.HasPrefix(text, phrase.KMIPCertificate):
		return wire.WarningKMIPClientExpiry
	case strings.Contains(text, phrase.CertificateExpired), strings.Contains(text, phrase.CertificateExpiring):
		return wire.WarningCertificateExpiry
	}
	return ""
}
