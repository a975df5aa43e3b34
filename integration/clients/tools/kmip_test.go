package tools

import (
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
)

// kmipUser starts a cluster, and returns a user of Python who has a KMIP client's files in the folder "client".
func kmipUser(t *testing.T, script string) (_ *cluster.Cluster, _ *user, path string) {
	t.Helper()
	path, err := filepath.Abs("testdata/" + script)
	if err != nil {
		t.Fatal(err)
	}
	c, u := cluster.Start(t, cluster.Options{TLS: true, KMIP: true}), userOf(t, "/usr/bin/python3", nil)
	c.Script(t, "lockstep kmip client create db --scope db --out "+u.dir+"/client")
	return c, u, path
}

func TestPyKMIP(t *testing.T) {
	probe(t, "python3-pykmip", "/usr/bin/python3", "-c", "import kmip")
	c, u, script := kmipUser(t, "pykmip.py")
	u.run(script, c.KMIP[1], c.KMIP[2])
}

// TestMoveFromPyKMIP follows the manual, with a client whose policy lacks Encrypt and Decrypt as in release 4.
func TestMoveFromPyKMIP(t *testing.T) {
	probe(t, "python3-pykmip", "/usr/bin/python3", "-c", "import kmip")
	c, u, script := kmipUser(t, "pykmip_move.py")
	page := c.Manual(t, "integrations/kmip.md")
	u.write("move.sh", page.Block("migrate kmip", "lockstep", `"$LOCKSTEP"`, "old.example.com", "$OLD",
		"kms.example.com", c.KMIP[0]))
	t.Log(c.Script(t, strings.Join([]string{"cd " + u.dir, `export LOCKSTEP="$0"`,
		"lockstep kmip client create orders-db --scope orders --out orders-db",
		"lockstep user policy get orders-db kmip | sed -E 's/(En|De)cryptWith/Get/' > policy.json",
		"lockstep user policy put orders-db kmip policy.json", page.Block("kmip-encrypt"),
		u.path + " " + script + " " + c.KMIP[0] + " 'sh move.sh'", page.Block("kmip create photos"),
		"lockstep kmip list"}, "\n")))
}

func TestMongoFieldEncryptionByKMIP(t *testing.T) {
	probe(t, "python3-bson and libmongocrypt0", "/usr/bin/python3", "-c",
		`import bson, ctypes; ctypes.CDLL("libmongocrypt.so.0")`)
	c, u, script := kmipUser(t, "mongocrypt.py")
	u.write("settings.py", fmt.Sprintf(`kms_providers = {"kmip": {"endpoint": %q}}
kms_tls_options = {"kmip": {"tlsCAFile": "client/ca.pem", "tlsCertificateKeyFile": "client/client.pem"}}
master_key = {}
`, c.KMIP[0]))
	u.run(script, "encrypt", "three apples")
	if out := u.run(script, "decrypt"); out != "three apples\n" {
		t.Errorf("decrypted %q", out)
	}
	c.Script(t, "lockstep kmip client revoke db")
	c.AwaitLeader(t, 0)
	u.refused([]string{"was revoked"}, script, "decrypt")
}

// TestBarbican names the leader first, so that Barbican must go on to another node once the leader is killed.
func TestBarbican(t *testing.T) {
	probe(t, "python3-barbican and python3-pykmip", "/usr/bin/python3", "-c", "import barbican, kmip")
	c, u, script := kmipUser(t, "barbican_store.py")
	page := c.Manual(t, "integrations/kmip.md")
	leader := page.Leader()
	hosts, port := make([]string, len(c.KMIP)), ""
	for i := range hosts {
		hosts[i], port, _ = net.SplitHostPort(c.KMIP[(leader+i)%len(hosts)])
	}
	u.write("barbican.conf", page.Block("[kmip_plugin]", "kms1.example.com,kms2.example.com,kms3.example.com",
		strings.Join(hosts, ","), "5696", port, "/etc/kmip", "client"))
	page.Run("chmod 400 " + u.dir + "/client/key.pem")
	stored := u.run(script, "store")
	if !strings.HasPrefix(stored, "b'three apples'\nb'four pears'\nb'0123456789abcdef'\nb") ||
		!strings.HasSuffix(stored, "b'five plums'\nb'six figs'\n") {
		t.Fatalf("Barbican reads back %s", stored)
	}
	c.Kill(t, leader)
	if got := u.run(script, "get"); got != stored {
		t.Errorf("after the leader was killed, Barbican reads %s, want %s", got, stored)
	}
	c.AwaitLeader(t, (leader+1)%len(hosts))
	u.run(script, "delete")
	u.refused([]string{"ITEM_NOT_FOUND"}, script, "get")
}
