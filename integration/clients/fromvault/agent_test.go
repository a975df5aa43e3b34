package fromvault

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
)

const agentRole = `
lockstep role create shop --trust - <<'END'
{"Version": "2012-10-17", "Statement": {"Effect": "Allow",
  "Action": "sts:AssumeRoleWithWebIdentity", "Principal": {"Federated": "auth/approle"}}}
END
lockstep role policy put shop read - <<'END'
{"Version": "2012-10-17", "Statement": {"Effect": "Allow", "Action": "kv:GetSecret", "Resource": "*"}}
END
lockstep role update shop --role-id shop --token-ttl 20s --token-max-ttl 1h`

// One agent process keeps its template current through a renewal, a rolling restart and a revocation.
func TestAgentKeepsRendering(t *testing.T) {
	program := baoCommand(t).Path
	c := cluster.Start(t, cluster.Options{})
	m, root := c.Manual(t, page), sideOf(c)
	m.Run(agentRole)
	root.enable(t, "kv", "kv")
	m.Write("role-id", "shop")
	m.Write("secret-id", root.do(t, "PUT", "auth/approle/role/shop/secret-id", nil)["secret_id"].(string))
	read := func(name string) string {
		text, _ := os.ReadFile(filepath.Join(m.Dir, name))
		return string(text)
	}
	renders := func(password string) {
		t.Helper()
		root.do(t, "PUT", "kv/shop/config", object{"password": password, "ttl": "1s"})
		root.do(t, "PUT", "secret/data/shop/api", entryOf(password))
		m.Await("the agent renders "+password, func() error {
			if got := read("approle.env"); got != "DB="+password+"\nAPI="+password+"\n" {
				return fmt.Errorf("it has %q", got)
			}
			return nil
		})
	}
	config := fmt.Sprintf(agentConfig, c.VaultBalancer(t), "approle", agentLogins["approle"])
	m.Start(nil, program, "agent", "-config", m.Write("agent.hcl", config))
	renders("word-first")

	for n := range c.Nodes {
		c.Kill(t, n)
		c.Restart(t, n)
		c.AwaitLeader(t, 0, 1, 2)
		renders(fmt.Sprint("word-restart-", n))
	}

	agent := root.as(read("approle.token"))
	expiry := func() any { return agent.do(t, "GET", "auth/token/lookup-self", nil)["expire_time"] }
	before := expiry()
	m.Await("the agent renews its token", func() error {
		if expiry() == before {
			return errors.New("the expiry is unchanged")
		}
		return nil
	})

	m.Run("lockstep role update shop --token-ttl 4s --token-max-ttl 0")
	root.do(t, "PUT", "auth/token/revoke", object{"token": agent.token})
	for _, reason := range []string{"revoked", "not-extended"} {
		m.Await("the agent replaces a token that is "+reason, func() error {
			if read("approle.token") == agent.token {
				return errors.New("it has the same token")
			}
			return nil
		})
		agent.token = read("approle.token")
		renders("word-" + reason)
	}
	if all := read("rendered"); all == "" || strings.Count(all, "=word-") != strings.Count(all, "\n") {
		t.Errorf("the agent has rendered\n%s", all)
	}
}
