package metrics

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	dto "github.com/prometheus/client_model/go"

	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/internal/testutil/released"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/keystore"
)

// allFamilies returns every metric of the product, each with all of its labels.
func allFamilies(t *testing.T) map[string]*dto.MetricFamily {
	now := time.Now()
	m := node(State{AutoUnseal: ceremony.AutoUnsealReady, Queues: []Queue{{"q", 1, 2, 3}},
		Site: "a", Sites: []kms.Site{{Name: "a"}}, Accounts: []AccountUse{{"1", "a", 1}},
		Limits:      []limits.Use{limits.Users.Use(1)},
		Peers:       []Peer{{"b", true}},
		Warnings:    []Warning{{"tls_reload", true}},
		KMIPClients: []KMIPClient{{"1", "db", now, now}},
		Scheduler:   []Due{{"RotateKey", 1, time.Hour}}, Keys: []KeyCount{{"RSA_2048", "Enabled", 2}},
		Expiries:     []Expiry{{"key", now}},
		Approvals:    &ceremony.ApprovalStatus{},
		Audit:        Audit{Sinks: []Sink{{"stdout", true, 1, 2, 3, true}}, Head: now, Anchor: now},
		Certificates: []Certificate{{"api", now, now}}, Disks: []Disk{{"data", 1, 2, 5, 6, 3, 4}},
		Backup: &ceremony.BackupAnswer{}, Raft: Raft{State: "Leader"}})
	m.Request(kms.OpEncrypt, "rest", "", time.Millisecond)
	m.Used(kms.OpEncrypt, kms.SymmetricDefault, "key")
	m.PendingDeletion("key")
	m.KeyStoreCall("cks-1", "encrypt", "", time.Millisecond)
	m.WatchKeyStores(func() []KeyStore {
		status := keystore.Status{Checked: true, CertificateEnd: now}
		return []KeyStore{{&kms.KeyStore{State: kms.StoreConnected}, status}}
	})
	m.DoorRefused("rest", kms.CodeNotFound)
	m.AuditWritten("stdout", time.Millisecond, nil)
	all := gathered(t, m)
	// The Go and process metrics belong to their library.
	maps.DeleteFunc(all, func(name string, _ *dto.MetricFamily) bool { return !strings.HasPrefix(name, "lockstep_") })
	return all
}

func labelsOf(f *dto.MetricFamily) []string {
	labels := map[string]bool{}
	for _, series := range f.GetMetric() {
		for _, l := range series.GetLabel() {
			labels[l.GetName()] = true
		}
	}
	return slices.Sorted(maps.Keys(labels))
}

// TestReleased compares the names, types and labels of the metrics with those of release 1.
func TestReleased(t *testing.T) {
	var lines []string
	for name, f := range allFamilies(t) {
		lines = append(lines, fmt.Sprintf("%s: %s", name, strings.ToLower(f.GetType().String())))
		if labels := labelsOf(f); len(labels) > 0 {
			lines = append(lines, released.Has(name, labels))
		}
	}
	released.CheckPromises(t, "metrics", lines)
}
