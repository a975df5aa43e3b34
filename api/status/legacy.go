package status

import (
	"strings"

	"github.com/lockstep-kms/lockstep/api/wire"
)

// Nodes of releases 1 to 4 send their warnings as one text, without codes. These phrases identify the warnings that
// get special treatment. Those releases are frozen, so never add a phrase.
const (
	toldCutOff   = "this node is cut off"
	toldMemory   = "this node is short of memory"
	toldAccount  = "an account is full"
	toldKMIP     = "a KMIP client's certificate"
	toldExpired  = "certificate has expired"
	toldExpiring = "certificate ends"
)

// legacyWarnings splits the text of an older node into warnings. Text that is not recognized gets an empty code.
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
	case strings.HasPrefix(text, toldCutOff):
		return wire.WarningCutOff
	case strings.HasPrefix(text, toldMemory):
		return wire.WarningMemoryLow
	case strings.HasPrefix(text, toldAccount):
		return wire.WarningAccountFull
	case strings.HasPrefix(text, toldKMIP):
		return wire.WarningKMIPClientExpiry
	case strings.Contains(text, toldExpired), strings.Contains(text, toldExpiring):
		return wire.WarningCertificateExpiry
	}
	return ""
}
