package fromvault

import (
	"fmt"
	"testing"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
)

const baoNodeConfig = `
api_addr     = "http://%[1]s"
cluster_addr = "https://%[2]s"
listener "tcp" {
  address         = "%[1]s"
  cluster_address = "%[2]s"
  tls_disable     = true
}
storage "raft" {
  path                   = %[3]q
  performance_multiplier = 1
}`

// startBaoNodes starts OpenBao on three nodes. The first is the active one.
func startBaoNodes(t *testing.T, m *cluster.Manual) (nodes []side) {
	var keys object
	for n := range 3 {
		address := cluster.SpareAddress(t)
		s := side{url: "http://" + address}
		config := m.Write(fmt.Sprint(n, ".hcl"),
			fmt.Sprintf(baoNodeConfig, address, cluster.SpareAddress(t), t.TempDir()))
		launchBao(t, func() bool { return s.serves("sys/seal-status") }, "server", "-config", config)
		if n == 0 {
			_, keys = s.send("PUT", "sys/init", object{"secret_shares": 1, "secret_threshold": 1})
		} else {
			s.do(t, "PUT", "sys/storage/raft/join", object{"leader_api_addr": nodes[0].url})
		}
		s.do(t, "PUT", "sys/unseal", object{"key": keys["keys"].([]any)[0]})
		s.token = keys["root_token"].(string)
		awaitServing(m, s, "sys/storage/raft/configuration")
		nodes = append(nodes, s)
	}
	return nodes
}

func awaitServing(m *cluster.Manual, s side, path string) {
	m.Await(s.url, func() error {
		if !s.serves(path) {
			return fmt.Errorf("%s is not served", path)
		}
		return nil
	})
}

func TestStandbyOfOpenBaoIsLeftWithoutTemporaryKeys(t *testing.T) {
	const count = 8
	c := cluster.Get(t)
	m := c.Manual(t, page)
	nodes := startBaoNodes(t, m)
	nodes[0].enable(t, "behind", "transit")
	for n := range count {
		nodes[0].do(t, "PUT", fmt.Sprint("behind/keys/k", n), object{"exportable": true})
	}
	awaitServing(m, nodes[1], fmt.Sprint("behind/keys/k", count-1))
	nodes[1].run(t, c, true, moveCommand+" --only behind", "moved, tested")
	if names := nodes[0].do(t, "LIST", "behind/keys", nil)["keys"].([]any); len(names) != count {
		t.Errorf("OpenBao is left with %v", names)
	}
}
