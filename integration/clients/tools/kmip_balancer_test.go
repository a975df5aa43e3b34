package tools

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
)

// TestKMIPBehindHAProxy leaves a restarted node sealed. No call may fail, with the manual's configuration, or
// with a balancer that has no health checks.
func TestKMIPBehindHAProxy(t *testing.T) {
	probe(t, "python3-pykmip", "/usr/bin/python3", "-c", "import kmip")
	probe(t, "haproxy", "/usr/sbin/haproxy", "-v")
	c, u, _ := kmipUser(t, "")
	page := c.Manual(t, "integrations/kmip.md")
	calls := []string{"-c", `import sys
from kmip.pie.client import ProxyKmipClient
for port in sys.argv[1:] * 6:
    with ProxyKmipClient("127.0.0.1", int(port), "client/cert.pem", "client/key.pem", "client/ca.pem") as c:
        assert c.proxy.discover_versions().result_status.value.name == "SUCCESS"
`}
	for _, checks := range []string{"check", "no-check"} {
		addr := cluster.SpareAddress(t)
		names := []string{"bind :5696", "bind " + addr, "/etc/lockstep/ca.pem", c.CAFile,
			"default-server check", "default-server " + checks}
		for i, url := range c.Nodes {
			host, port, _ := net.SplitHostPort(strings.TrimPrefix(url, "https://"))
			names = append(names, fmt.Sprintf("kms%d.example.com:5696 port 8200", i+1),
				c.KMIP[i]+" addr "+host+" port "+port)
		}
		page.Start(nil, "/usr/sbin/haproxy", "-db", "-f", page.Write(checks, page.Block("lockstep-kmip", names...)))
		page.Await("HAProxy", func() error {
			conn, err := net.Dial("tcp", addr)
			if err != nil {
				return err
			}
			return conn.Close()
		})
		_, port, _ := net.SplitHostPort(addr)
		calls = append(calls, port)
	}
	follower := (page.Leader() + 1) % len(c.Nodes)
	c.Kill(t, follower)
	c.StartSealed(t, follower)
	u.run(calls...)
	if logs := c.FilesWith(t, "TLS handshake failed"); len(logs) > 0 {
		t.Errorf("connections that only test the port are logged in %v", logs)
	}
}
