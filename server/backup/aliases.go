package backup

import (
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// aliasNote formats the aliases of a key as " (alias/a, alias/b)". record is the key or its policy. The aliases come
// from the current state (now) or, if the key has none there, from the backup (then). aliasNote returns "" for any
// other kind of record, and for a key without an alias.
func aliasNote(record any, then, now *catalog.View) string {
	const shown = 3
	var scope kms.Scope
	var id string
	switch r := record.(type) {
	case *kms.Key:
		scope, id = r.Scope, r.ID
	case *kms.Policy:
		scope, id = r.Scope, r.KeyID
	default:
		return ""
	}
	raw, _ := kms.KeyIDBytes(id) // The catalog has checked the id.
	aliases := now.AliasesOf(scope, raw, "", shown+1)
	if len(aliases) == 0 {
		aliases = then.AliasesOf(scope, raw, "", shown+1)
	}
	if len(aliases) == 0 {
		return ""
	}
	var names []string
	for _, a := range aliases[:min(len(aliases), shown)] {
		names = append(names, a.Name)
	}
	if len(aliases) > shown {
		return " (" + strings.Join(names, ", ") + " and more)"
	}
	return " (" + strings.Join(names, ", ") + ")"
}
