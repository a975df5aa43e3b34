// Package mariadb runs Debian's MariaDB with encrypted tables against a cluster. The setup uses the code blocks of
// docs/integrations/storage.md.
package mariadb

import (
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
	"github.com/lockstep-kms/lockstep/integration/clients/need"
)

func TestMain(m *testing.M) { cluster.Main(m) }

// site is the test fixture: a cluster, a load balancer and a database.
type site struct {
	*testing.T
	cluster       *cluster.Cluster
	dir, balancer string
	token         string
	server        *process
}

type process struct {
	*exec.Cmd
	ended chan struct{}
}

func (p *process) stop(signal os.Signal) {
	p.Process.Signal(signal)
	<-p.ended
}

func (s *site) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *site) path(name string) string { return filepath.Join(s.dir, name) }

func (s *site) read(path string) string {
	s.Helper()
	b, err := os.ReadFile(path)
	s.must(err)
	return string(b)
}

// block returns the code block of a documentation page that contains the marker.
func (s *site) block(page, marker string) string {
	s.Helper()
	return new(cluster.Cluster).Manual(s.T, page).Block(marker)
}

func (s *site) shell(script string) string {
	s.Helper()
	c := s.cluster
	out, err := c.Shell(s, script, "VAULT_ADDR="+c.Vault[0], "VAULT_TOKEN="+c.VaultToken(), "CURL_CA_BUNDLE="+c.CAFile)
	s.must(err)
	return strings.TrimSpace(out)
}

func (s *site) await(what string, done func() bool) {
	s.Helper()
	for tick, end := time.Tick(100*time.Millisecond), time.Now().Add(2*time.Minute); !done(); <-tick {
		if time.Now().After(end) {
			s.Fatalf("waited in vain for %s", what)
		}
	}
}

// spawn starts a program from /usr/sbin with a new log file.
func (s *site) spawn(program string, args ...string) *process {
	log, err := os.Create(s.path(program + ".log"))
	s.must(err)
	defer log.Close()
	p := &process{exec.Command("/usr/sbin/"+program, args...), make(chan struct{})}
	p.Env, p.Stdout, p.Stderr = []string{}, log, log
	s.must(p.Start())
	go func() { p.Wait(); close(p.ended) }()
	s.Cleanup(func() { p.stop(os.Kill) })
	return p
}

func (s *site) try(statements string) (string, error) {
	out, err := exec.Command("mariadb", "--no-defaults", "--socket", s.path("socket"), "-BNe", statements).CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

func (s *site) sql(statements string) string {
	s.Helper()
	out, err := s.try(statements)
	if err != nil {
		s.Fatalf("%s: %s", statements, out)
	}
	return out
}

// tryStart starts the database and reports whether it came up.
func (s *site) tryStart() (up bool) {
	s.Helper()
	s.server = s.spawn("mariadbd", "--defaults-file="+s.path("my.cnf"))
	s.await("MariaDB", func() bool {
		select {
		case <-s.server.ended:
			return true
		default:
			_, err := s.try("SELECT 1")
			up = err == nil
			return up
		}
	})
	return up
}

// restart stops the database if it is running. It starts the database again once the load balancer routes only to
// serving nodes.
func (s *site) restart(signal os.Signal) {
	s.Helper()
	if s.server != nil {
		s.server.stop(signal)
	}
	s.await("the load balancer", func() bool {
		_, err := s.cluster.Shell(s, `for n in 1 2 3; do curl -sf --cacert "$LOCKSTEP_CACERT" https://`+s.balancer+"/v1/sys/health; done")
		return err == nil
	})
	if !s.tryStart() {
		s.Fatal("MariaDB does not start")
	}
}

// newSite starts a cluster, and a load balancer by the recipe on the given page.
func newSite(t *testing.T, o cluster.Options, balancerPage string) *site {
	for _, file := range []string{"/usr/lib/mysql/plugin/hashicorp_key_management.so", "/usr/sbin/haproxy", "/usr/bin/jq"} {
		if _, err := os.Stat(file); err != nil {
			need.Missing(t, "install mariadb-plugin-hashicorp-key-management, haproxy and jq: %v", err)
		}
	}
	c := cluster.Start(t, o)
	s := &site{T: t, cluster: c}
	printed := strings.Fields(s.shell(s.block("integrations/storage.md", "user create mariadb")))
	s.token = printed[len(printed)-1]
	s.configure(balancerPage, c.Vault)
	return s
}

// configure prepares the database, and starts its load balancer. The doors stand for the page's hosts, in order.
func (s *site) configure(balancerPage string, doors []string) {
	t := s.T
	s.dir = t.TempDir()
	s.balancer = cluster.SpareAddress(t)
	names := []string{"TOKEN", s.token, "/etc/lockstep/ca.pem", s.cluster.CAFile, "127.0.0.1:8400", s.balancer,
		"kms.example.com:8400", s.balancer}
	for i, url := range doors {
		names = append(names, fmt.Sprintf("kms%d.example.com:8400", i+1), strings.TrimPrefix(url, "https://"))
	}
	me, err := user.Current()
	s.must(err)
	// Poll for the newest key version five times a second instead of once a minute.
	own := fmt.Sprintf("user=%s\ndatadir=%s\nsocket=%s\n", me.Username, s.path("data"), s.path("socket")) + `skip-networking
skip-grant-tables
innodb-log-file-size=8M
innodb-buffer-pool-size=32M
innodb-encryption-rotation-iops=10000
hashicorp-key-management-cache-version-timeout=200
`
	for name, text := range map[string]string{"my.cnf": s.block("integrations/storage.md", "[mariadb]") + own,
		"haproxy.cfg": s.block(balancerPage, "mode tcp")} {
		if text = strings.NewReplacer(names...).Replace(text); strings.Contains(text, "example.com") {
			t.Fatalf("%s names a host that is not the test's", name)
		}
		s.must(os.WriteFile(s.path(name), []byte(text), 0o600))
	}
	s.must(os.Mkdir(s.path("data"), 0o700))
	s.spawn("haproxy", "-db", "-f", s.path("haproxy.cfg"))
	t.Cleanup(func() {
		if log, _ := os.ReadFile(s.path("mariadbd.log")); t.Failed() {
			t.Logf("MariaDB's log:\n%.6000s", log)
		}
	})
}

func TestMariaDB(t *testing.T) {
	s := newSite(t, cluster.Options{TLS: true}, "integrations/storage.md")
	c := s.cluster
	if out := s.shell(s.block("reference/keys.md", "secret put")); strings.Count(out, "correct horse") != 2 {
		t.Errorf("the example of keys.md prints %s", out)
	}
	s.shell("lockstep key create --alias alias/cards; lockstep secret put mariadb/7 --random data --key alias/cards")
	s.restart(nil)
	s.sql(`CREATE DATABASE shop; USE shop; CREATE TABLE orders (v TEXT);
		CREATE TABLE cards (v TEXT) ENCRYPTED=YES ENCRYPTION_KEY_ID=7; CREATE TABLE plain (v TEXT) ENCRYPTED=NO`)
	const canary = "a row of the shop"
	rows := 0
	works := func(when string) {
		t.Helper()
		t.Log(when)
		rows += 100
		for _, table := range []string{"orders", "cards", "plain"} {
			got := s.sql(fmt.Sprintf(`USE shop; INSERT INTO %s SELECT '%s' FROM seq_1_to_100; FLUSH TABLES %[1]s FOR EXPORT; UNLOCK TABLES;
				SELECT COUNT(*) FROM %[1]s WHERE v = '%[2]s'`, table, canary))
			if readable := strings.Contains(s.read(s.path("data/shop/"+table+".ibd")), canary); got != fmt.Sprint(rows) || readable != (table == "plain") {
				t.Fatalf("%s has %s of %d rows; its file shows them: %v", table, got, rows, readable)
			}
		}
	}
	works("at first")
	s.server.stop(syscall.SIGTERM)
	s.must(os.CopyFS(s.path("backup"), os.DirFS(s.path("data"))))
	s.restart(os.Kill)

	leader := c.Manual(t, "integrations/storage.md").Leader()
	c.Kill(t, leader)
	works("the leader is killed")
	s.restart(os.Kill)
	works("the database has crashed, too")
	c.Restart(t, leader)

	// more versions than Vault would keep
	s.shell("lockstep key rotate alias/kv/mariadb\n" +
		strings.Repeat(s.block("integrations/storage.md", "--random data\n"), 11))
	s.await("the rotation", func() bool {
		return strings.Contains(s.sql(s.block("integrations/storage.md", "MIN_KEY_VERSION")), "shop/orders\t12\t12")
	})
	s.restart(syscall.SIGTERM)
	works("after a rotation and a restart")

	s.server.stop(syscall.SIGTERM)
	s.shell("lockstep key disable alias/kv/mariadb --wait all")
	if s.tryStart() {
		t.Fatal("MariaDB starts without key 1")
	}
	s.shell("lockstep key enable alias/kv/mariadb; lockstep key disable alias/cards --wait all")
	s.restart(os.Kill)
	out, err := s.try("SELECT * FROM shop.cards")
	t.Log("without its key: ", out)
	if log := s.read(s.path("mariadbd.log")); err == nil || !strings.Contains(log, "is corrupted. Please drop the table") {
		t.Errorf("the page's warning is out of date")
	}
	s.await("the refusal's record", func() bool {
		return strings.Contains(s.shell("lockstep audit search --event GetSecret"), "key_disabled")
	})
	s.shell("lockstep key enable alias/cards")
	s.restart(syscall.SIGTERM)
	works("the key is back")

	s.server.stop(syscall.SIGTERM)
	s.must(os.RemoveAll(s.path("data")))
	s.must(os.Rename(s.path("backup"), s.path("data")))
	s.restart(os.Kill)
	rows = 100
	works("from a backup that needs the first version")

	// Connect directly to one node, as if the load balancer had not yet noticed that it is sealed.
	s.must(os.WriteFile(s.path("my.cnf"), []byte(strings.Replace(s.read(s.path("my.cnf")), "https://"+s.balancer, c.Vault[0], 1)), 0o600))
	s.restart(syscall.SIGTERM)
	works("without the load balancer")
	s.shell("lockstep operator seal --cluster")
	s.sql("SET GLOBAL hashicorp_key_management_cache_version_timeout = 0")
	works("the cluster is sealed")
	s.server.stop(os.Kill)
	if s.tryStart() {
		t.Fatal("MariaDB starts while the cluster is sealed")
	}
}
