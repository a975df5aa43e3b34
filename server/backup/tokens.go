package backup

import (
	"fmt"
	"maps"
	"slices"

	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// compareTokens reports the stored tokens that a restore revives, and returns the roles whose tokens it ends or
// shortens. It compares validity at the given time, because a token can end while its record stays the same.
func compareTokens(then, now *catalog.View, keep bool, at int64, revived func(ceremony.Difference)) (
	ended []ceremony.Difference) {
	kept := map[string]int64{}
	current := maps.Collect(now.LiveTokens(at))
	for id, s := range then.LiveTokens(at) {
		if !keep || s.Counted {
			continue
		}
		kept[id] = s.Expires
		if current[id] == nil {
			revived(ceremony.Difference{What: "token", Name: s.Role + " " + id, How: "is valid again"})
		}
	}
	byRole := map[string]int{}
	for id, s := range current {
		if kept[id] < s.Expires {
			byRole[s.Role+" in account "+s.Account]++
		}
	}
	for _, role := range slices.Sorted(maps.Keys(byRole)) {
		ended = append(ended, ceremony.Difference{What: "tokens of role", Name: role,
			How: fmt.Sprintf("end or expire early (%d): restart the role's Vault clients", byRole[role])})
	}
	return ended
}

// tokenNotes covers the tokens that compareTokens cannot list.
func (s *stagedBackup) tokenNotes() []string {
	if !s.keepTokens {
		return []string{"All login sessions and tokens are revoked. Restart the Vault clients that log in."}
	}
	notes := []string{"The backup's renewable Vault tokens stay valid until their expiry in the backup. Restart " +
		"Vault clients that logged in or renewed after the backup, or that use a child token, token_uses or a role " +
		"without token_ttl."}
	if s.uncheckedTokens {
		notes = append(notes, "Empty nodes have no record of tokens that were revoked after the backup, so those "+
			"tokens are valid again. To revoke all tokens, restore with --end-tokens. To revoke one role's tokens "+
			"after the restore, run 'lockstep role revoke-sessions'.")
	}
	return notes
}
