package server

import (
	"fmt"
	"io"
	"os"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/server/cluster"
)

func TestClusterWarningsHaveCodes(t *testing.T) {
	for _, tt := range []struct {
		status      cluster.Status
		initialized bool
		text, list  string
	}{
		{cluster.Status{Reason: "a"}, true, "", "<nil>"},
		{cluster.Status{Reason: "a", LeaderName: "x"}, false, "", "<nil>"},
		{cluster.Status{Reason: "a"}, false, "a", "&[{not_joined a }]"},
		{cluster.Status{Quarantined: "a", Split: true, Advice: "a", Reason: "a"}, false, "a", "&[{quarantined a }]"},
		{cluster.Status{Split: true, Advice: "a"}, true, "a", "&[{digest_split a }]"},
		{cluster.Status{Advice: "a", Receiving: "b"}, true, "a; b", "&[{membership a } {receiving_snapshot b }]"},
	} {
		text, list := clusterWarnings(tt.status, tt.initialized).fields()
		if text != tt.text || fmt.Sprint(list) != tt.list {
			t.Errorf("%+v: got %q and %v", tt, text, list)
		}
	}
}

func TestWatcherWarningsHaveCodes(t *testing.T) {
	_, cfg := nodeFiles(t)
	w := watched(t, cfg, io.Discard)
	if err := os.Remove(cfg.APITLS.KeyFile); err != nil {
		t.Fatal(err)
	}
	w.check(t.Context(), time.Now().AddDate(100, 0, 0))
	got := w.current()
	if len(got) < 2 || got[0].Code != wire.WarningTLSReload || got[1].Code != wire.WarningCertificateExpiry {
		t.Error(got)
	}
}

func TestRemindersDoNotFailOlderCommands(t *testing.T) {
	all := healthWarnings{{Code: wire.WarningOpenItems, Text: "a"}, {Code: wire.WarningNotCompared, Text: "b"}}
	if text, list := all.fields(); text != "" || len(*list) != 2 {
		t.Errorf("got %q and %v", text, list)
	}
}

func TestLimitOnMembersIsThatOfTheTable(t *testing.T) {
	if limits.Members.Max != cluster.MaxMembers {
		t.Errorf("the table has %d, and the cluster %d", limits.Members.Max, cluster.MaxMembers)
	}
}
