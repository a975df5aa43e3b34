package mariadb

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apiserver/pkg/server/options/encryptionconfig"
	"k8s.io/apiserver/pkg/storage/value"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
)

// side is one of two sites, with its applications and all that they have stored.
type side struct {
	*site
	name    string
	env     []string        // makes the command line use only this site's nodes
	work    *cluster.Manual // the directory for the files that both sides share
	plugin  string          // the API server's configuration for this site's Kubernetes plugin
	tables  []string
	objects [][]byte // as the API server stores them
}

func newSide(db *site, work *cluster.Manual, name string, nodes []string) *side {
	s := &side{site: db, name: name, work: work,
		env: []string{"LOCKSTEP_ADDR=" + strings.Join(nodes, ","), "LOCKSTEP_CACERT=" + db.cluster.CAFile}}
	s.plugin = work.Write(name+".yaml", work.Block("EncryptionConfiguration", "/run/lockstep-kubernetes", s.dir))
	work.Start(s.env, "lockstep", "kubernetes", "--socket", s.path("kms.sock"), "--key", "alias/k8s",
		"--credentials", "credentials")
	s.restart(nil)
	s.sql("CREATE DATABASE shop")
	return s
}

// run runs a script at this site. In it, $SITE is the site's name.
func (s *side) run(script string) string {
	s.Helper()
	return s.work.Run(script, append(s.env, "SITE="+s.name)...)
}

var etcdKey = value.DefaultContext("/registry/secrets/default/db")

// apiServer starts the storage layer of an API server, which has no cached seed and must call the plugin.
func (s *side) apiServer() value.Transformer {
	config, err := encryptionconfig.LoadEncryptionConfig(s.Context(), s.plugin, false, "test")
	s.must(err)
	return config.Transformers[schema.GroupResource{Resource: "secrets"}]
}

// store makes a table under the newest version of MariaDB's key, a Kubernetes object and a ciphertext.
func (s *side) store() {
	s.Helper()
	table := fmt.Sprint(s.name, len(s.tables))
	s.tables = append(s.tables, table)
	s.restart(syscall.SIGTERM)
	got := s.sql(fmt.Sprintf(`CREATE TABLE shop.%[1]s ENCRYPTED=YES SELECT 'kept' AS v;
		SELECT MIN_KEY_VERSION FROM information_schema.INNODB_TABLESPACES_ENCRYPTION WHERE NAME = 'shop/%[1]s'`, table))
	if want := s.run("lockstep secret get mariadb/1 -o json | jq .version.version"); got != want {
		s.Fatalf("table %s is under version %s, not %s", table, got, want)
	}
	s.work.Await("the plugin encrypts", func() error {
		object, err := s.apiServer().TransformToStorage(s.Context(), []byte("kept"), etcdKey)
		if err == nil {
			s.objects = append(s.objects, object)
		}
		return err
	})
	s.run("lockstep encrypt alias/k8s --plaintext-text kept > " + table + ".encrypted")
}

// rotate rotates the keys and the secret of both applications, and stores data under the new versions.
func (s *side) rotate() {
	s.Helper()
	for _, key := range []string{"alias/k8s", "alias/kv/mariadb"} {
		s.run("lockstep key rotate " + key)
		s.await("the new version of "+key, func() bool {
			return s.run("lockstep key describe "+key+" -o json | jq .key.waiting_versions") == "null"
		})
	}
	s.run(`lockstep secret put mariadb/1 --random data
		key=$(lockstep key create -o json | jq -r .key.key_id)
		lockstep encrypt $key --plaintext-text kept > $key.encrypted`)
	s.store()
}

// opens checks that this site's tables, the given objects and all ciphertexts open without any cached key.
func (s *side) opens(objects [][]byte) {
	s.Helper()
	s.restart(syscall.SIGTERM)
	for _, table := range s.tables {
		if got := s.sql("SELECT v FROM shop." + table); got != "kept" {
			s.Errorf("table %s has %q", table, got)
		}
	}
	server := s.apiServer()
	for i, object := range objects {
		if got, _, err := server.TransformFromStorage(s.Context(), object, etcdKey); string(got) != "kept" {
			s.Errorf("object %d at site %s: %q, %v", i, s.name, got, err)
		}
	}
	s.run(`for file in *.encrypted; do test "$(lockstep decrypt < $file)" = kept; done`)
}

// rights lists what each site gives before the cut and revokes during it.
var rights = []struct{ give, use, revoke, refusal string }{
	{"lockstep key create --alias alias/$SITE; lockstep encrypt alias/$SITE --plaintext-text x > $SITE.revoked",
		"lockstep decrypt < $SITE.revoked", "lockstep key disable alias/$SITE", "key_disabled"},
	{"lockstep secret put kv/$SITE --random data", "lockstep secret get kv/$SITE",
		"lockstep secret destroy-all kv/$SITE --yes", "not_found"},
	{newReader + "reader key-$SITE", asReader + "as key-$SITE",
		"lockstep access-key delete key-$SITE $(jq -r .access_key.access_key_id key-$SITE)", "unauthenticated"},
	{newReader + "reader policy-$SITE", asReader + "as policy-$SITE",
		"lockstep user policy delete policy-$SITE read", "access_denied"},
}

const (
	newReader = `reader() {
		lockstep user create $1
		echo '{"Version": "2012-10-17", "Statement": {"Effect": "Allow", "Action": "kms:Decrypt", "Resource": "*"}}' |
			lockstep user policy put $1 read -
		lockstep access-key create $1 -o json > $1
	}; `
	asReader = `as() {
		LOCKSTEP_ACCESS_KEY_ID=$(jq -r .access_key.access_key_id $1) \
			LOCKSTEP_SECRET_ACCESS_KEY=$(jq -r .secret_access_key $1) lockstep decrypt < a0.encrypted
	}; `
)

func (s *side) revoke() {
	s.Helper()
	for _, right := range rights {
		s.run(right.use + "; " + right.revoke)
	}
}

// refuses checks that this site honours the revocations that were made at the given one.
func (s *side) refuses(revoker string) {
	s.Helper()
	for _, right := range rights {
		got := s.run("SITE=" + revoker + "; { " + right.use + "; } 2>&1 || true")
		if !strings.Contains(got, right.refusal) {
			s.Errorf("at site %s, after %q at %s: %s", s.name, right.revoke, revoker, got)
		}
	}
}

// follow runs the commands in the block of the page on sites that has the marker, with the shares as their input. It
// returns their number.
func (s *side) follow(marker string) int {
	s.Helper()
	commands := strings.Split(strings.TrimSpace(s.block("operations/sites.md", marker)), "\n")
	for _, command := range commands {
		asks := strings.Contains(command, "site failover") || strings.Contains(command, "site rejoin")
		if asks && !strings.Contains(command, " --drill") {
			command += " --yes"
		}
		s.Logf("$ %s\n%s", command, s.work.Run(`exec <<<"$SHARES"; `+command,
			append(s.env, "SHARES="+strings.Join(s.cluster.Shares[:3], "\n"))...))
	}
	return len(commands)
}

func TestTheWayBack(t *testing.T) {
	atB := newSite(t, cluster.Options{TLS: true, TwoSites: true}, "operations/nodes.md")
	c := atB.cluster
	atA := &site{T: t, cluster: c, token: atB.token}
	// The cut also keeps the database at site a from site b, whose versions its own site would lack.
	atA.configure("integrations/storage.md", c.Vault[:3])
	work := c.Manual(t, "integrations/kubernetes-secrets.md")
	work.Run(work.Block("user create") + "lockstep setting put site_away_after 1s")
	a := newSide(atA, work, "a", c.Nodes[:3])
	b := newSide(atB, work, "b", c.Nodes[3:])
	b.follow("site bound")
	for _, s := range []*side{a, b} {
		for _, right := range rights {
			s.run(right.give)
		}
		s.store()
	}

	mend := c.CutLink()
	a.rotate()
	a.revoke()
	b.store()
	resume := c.PauseSiteA(t)
	b.follow("site failover b --unseal")
	b.rotate()
	b.revoke()
	for _, right := range rights {
		b.run("SITE=a; " + right.use) // The cut has kept site a's revocations from site b.
	}
	// Site a comes back before the link does, and goes on with its own history.
	resume()
	a.await("a leader at site a", func() bool { return a.run("lockstep key create || true") != "" })
	a.rotate()

	mend()
	if commands := b.follow("site rejoin a"); commands > 3 {
		t.Errorf("the way back takes %d commands", commands)
	}
	if leader := work.Leader(); leader >= 3 {
		t.Errorf("node %d leads, which is not at site a", leader)
	}
	for _, s := range []*side{a, b} {
		s.opens(slices.Concat(a.objects, b.objects))
		s.refuses("a")
		s.refuses("b")
		s.rotate()
	}
}
