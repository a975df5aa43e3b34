//go:build long

package tour

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
	"github.com/lockstep-kms/lockstep/integration/clients/need"
)

// TestKeyStoreWithSpecifiedProxy uses external key stores whose proxy knows only the specification, and misbehaves.
func TestKeyStoreWithSpecifiedProxy(t *testing.T) {
	p, certificates := pythonForProxy(t), t.TempDir()
	p.run(t, nil, "xksproxy.py", certificates)
	_, port, _ := strings.Cut(cluster.SpareAddress(t), ":")
	c := startWithKeyStores(t, "localhost:"+port, filepath.Join(certificates, "ca.pem"))
	var programs []string
	for _, s := range shells(t, c) {
		programs = append(programs, s.path)
	}
	useKeyStores(t, p, c, "SpecifiedProxy", rand.Text()+rand.Text(), "PROXY_PORT="+port, "CERTIFICATES="+certificates,
		"AWS_PROGRAMS="+strings.Join(programs, ","))
}

// TestKeyStoreWithLockstepAsProxy uses an external key store whose proxy is a second cluster.
func TestKeyStoreWithLockstepAsProxy(t *testing.T) {
	p, proxy := pythonForProxy(t), cluster.Start(t, cluster.Options{TLS: true})
	c := startWithKeyStores(t, strings.TrimPrefix(proxy.URL, "https://"), proxy.CAFile)
	useKeyStores(t, p, c, "LockstepAsProxy", proxy.SecretAccessKey, "PROXY_URL="+proxy.URL, "PROXY_CA="+proxy.CAFile,
		"PROXY_KEY_ID="+proxy.AccessKeyID)
}

func pythonForProxy(t *testing.T) python {
	for _, p := range pythons(t) {
		if exec.Command(p.path, "-c", "import cryptography").Run() == nil {
			return p
		}
	}
	need.Missing(t, "no Python here has boto3 and cryptography (apt-get install python3-cryptography)")
	return python{}
}

func startWithKeyStores(t *testing.T, host, caFile string) *cluster.Cluster {
	return cluster.Start(t, cluster.Options{TLS: true,
		Config: fmt.Sprintf("key_store_hosts: [%q]\nkey_store_ca_file: %q\nlog: {level: debug}\n", host, caFile)})
}

// useKeyStores runs a class of tests in keystores.py, and then looks for the proxy's secret in the nodes' files.
func useKeyStores(t *testing.T, p python, c *cluster.Cluster, class, secret string, env ...string) {
	env = append(env, "PROXY_SECRET="+secret, "NODES="+strings.Join(c.Nodes, ","), "no_proxy=*", "AWS_PAGER=")
	p.run(t, append(environment(c), env...), "keystores.py", class)
	if c.FilesWith(t, `"eventName":"CreateCustomKeyStore"`) == nil {
		t.Error("the files that are searched have no audit record of a store")
	}
	for _, form := range []string{secret, base64.StdEncoding.EncodeToString([]byte(secret[:42]))} {
		if files := c.FilesWith(t, form); files != nil {
			t.Errorf("the proxy's secret is in %v", files)
		}
	}
}
