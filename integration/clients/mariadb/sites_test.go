package mariadb

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
)

func TestMariaDBOutlivesTheFirstSite(t *testing.T) {
	s := newSite(t, cluster.Options{TLS: true, TwoSites: true}, "operations/nodes.md")
	// MariaDB's cache of keys would hide a failed read.
	config := strings.Replace(s.read(s.path("my.cnf")), "use-cache-on-timeout = ON", "use-cache-on-timeout = OFF", 1)
	s.must(os.WriteFile(s.path("my.cnf"), []byte(config+"hashicorp-key-management-cache-timeout=200\n"), 0o600))
	s.restart(nil)
	s.sql("CREATE DATABASE shop; CREATE TABLE shop.orders (v TEXT) ENCRYPTED=YES")
	rows := 0
	works := func() {
		rows++
		logged := len(s.read(s.path("mariadbd.log")))
		got := s.sql(`USE shop; INSERT INTO orders VALUES ('a row'); FLUSH TABLES orders FOR EXPORT; UNLOCK TABLES;
			SELECT COUNT(*) FROM orders WHERE v = 'a row'`)
		log := s.read(s.path("mariadbd.log"))[logged:]
		if got != fmt.Sprint(rows) || strings.Contains(log, "hashicorp") {
			t.Fatalf("%s of %d rows; the log says: %s", got, rows, log)
		}
	}
	s.cluster.LoseSiteA(t, works, func() {
		began := time.Now()
		s.restart(os.Kill)
		t.Log("cut off, MariaDB recovered from a crash in", time.Since(began))
		works()
	})
	// MariaDB leaves a table alone that is only one version behind.
	_, err := s.cluster.Shell(t, strings.Repeat("lockstep secret put mariadb/1 --random data --site b\n", 2))
	s.must(err)
	version := s.shell("lockstep secret get mariadb/1 --site b -o json | jq .version.version")
	s.await("the rotation", func() bool {
		return strings.Contains(s.sql(s.block("integrations/storage.md", "MIN_KEY_VERSION")),
			"shop/orders\t"+version+"\t"+version)
	})
	s.restart(syscall.SIGTERM)
	works()
}
