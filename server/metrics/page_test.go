package metrics

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/testutil/manual"
)

// pageTables assigns metrics to the tables of the manual by the start of their names. The first match counts, and the
// last table takes all other metrics.
var pageTables = []struct {
	region   string
	prefixes []string
}{
	{"requests", []string{"crypto_", "door_", "key", "pending_deletion_", "request"}},
	{"audit", []string{"audit_"}},
	{"queues", []string{"queue_", "scheduler_"}},
	{"cluster", []string{"gossip_", "leader", "members", "raft_", "voters"}},
	{"sites", []string{"cut_off", "site_"}},
	{"storage", []string{"bolt_", "disk_", "log_"}},
	{"backups", []string{"backup_"}},
	{"node", []string{""}},
}

// TestGeneratedPage checks the tables of metrics in the manual.
func TestGeneratedPage(t *testing.T) {
	remaining := allFamilies(t)
	for _, table := range pageTables {
		var rows [][]string
		for _, name := range slices.Sorted(maps.Keys(remaining)) {
			matches := func(prefix string) bool { return strings.HasPrefix(name, "lockstep_"+prefix) }
			if !slices.ContainsFunc(table.prefixes, matches) {
				continue
			}
			family := remaining[name]
			delete(remaining, name)
			kind := strings.ToLower(family.GetType().String())
			rows = append(rows, []string{manual.Code(name), kind, manual.Code(labelsOf(family)...), family.GetHelp()})
		}
		text := manual.Table([]string{"metric", "type", "labels", "meaning"}, rows)
		manual.Check(t, "../../docs/reference/metrics.md", table.region, text)
	}
}
