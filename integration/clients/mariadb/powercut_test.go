package mariadb

import (
	"strings"
	"syscall"
	"testing"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
)

// followRecovery runs the block of the recovery page that has the marker, with the shares as each command's input.
func (s *site) followRecovery(marker string, atMost int) {
	s.Helper()
	commands := strings.Split(strings.TrimSpace(s.block("operations/recovery.md", marker)), "\n")
	if len(commands) > atMost {
		s.Fatalf("the page needs %d commands: %q", len(commands), commands)
	}
	commands[0] += " --yes"
	for _, command := range commands {
		said, err := s.cluster.Shell(s.T, command+` <<<"$SHARES"`, "SHARES="+strings.Join(s.cluster.Shares[:3], "\n"))
		s.Logf("$ %s\n%s", command, said)
		s.must(err)
	}
}

// TestPowerCut kills all three nodes of a cluster without sites. Only the one that lacks the newest key returns first.
func TestPowerCut(t *testing.T) {
	s := newSite(t, cluster.Options{TLS: true}, "integrations/storage.md")
	c := s.cluster
	wantTables := func(tables ...string) {
		t.Helper()
		for _, table := range tables {
			if got := s.sql("SELECT v FROM shop." + table); got != "kept" {
				t.Fatalf("table %s has %q", table, got)
			}
		}
	}
	s.restart(nil)
	s.sql("CREATE DATABASE shop; CREATE TABLE shop.early ENCRYPTED=YES SELECT 'kept' AS v")
	c.Kill(t, 2)
	c.AwaitLeader(t, 0, 1)
	s.shell("lockstep secret put mariadb/7 --random data")
	s.sql("CREATE TABLE shop.late ENCRYPTED=YES ENCRYPTION_KEY_ID=7 SELECT 'kept' AS v")
	s.restart(syscall.SIGTERM) // MariaDB's crash recovery would need the key of every table in its redo log.
	c.Kill(t, 0)
	c.Kill(t, 1)

	c.StartSealed(t, 2)
	s.followRecovery("operator failover", 2)
	s.restart(syscall.SIGKILL)
	wantTables("early")
	if _, err := s.try("SELECT v FROM shop.late"); err == nil {
		t.Fatal("the survivor has the last key, so the test shows nothing")
	}
	s.shell("lockstep secret put mariadb/8 --random data")
	s.sql("CREATE TABLE shop.meanwhile ENCRYPTED=YES ENCRYPTION_KEY_ID=8 SELECT 'kept' AS v")
	if said, err := c.Shell(t, "lockstep doctor"); err == nil || !strings.Contains(said, "not merged") {
		t.Fatalf("doctor says %s", said)
	}

	c.StartSealed(t, 0)
	c.StartSealed(t, 1)
	s.followRecovery("operator rejoin", 3)
	s.await("three voters that serve", func() bool {
		_, err := c.Shell(t, "lockstep health --all")
		return err == nil
	})
	if said, _ := c.Shell(t, "lockstep doctor"); strings.Contains(said, "rejoin") {
		t.Fatalf("doctor says %s", said)
	}
	s.restart(syscall.SIGTERM)
	wantTables("early", "late", "meanwhile")
}
