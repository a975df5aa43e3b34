package crypto

import (
	"maps"

	"github.com/lockstep-kms/lockstep/kms"
)

// auditedContext returns an encryption context without the values that Vault's users expect to stay out of the log.
func auditedContext(context map[string]string) map[string]string {
	audited, isCopy := context, false
	for _, name := range contextNames {
		if context[name] == "" {
			continue
		}
		if !isCopy {
			audited, isCopy = maps.Clone(context), true
		}
		audited[name] = kms.NotRecorded
	}
	return audited
}
