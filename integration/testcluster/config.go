package testcluster

import (
	"os"
	"path/filepath"
	"reflect"
	"strconv"

	"go.yaml.in/yaml/v4"

	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/transport"
)

func (n *Node) configure() {
	cfg := launch.Node{Name: n.Name, DataDir: n.DataDir(), AuditFile: n.file("audit.jsonl"), API: n.APIAddr,
		Peer: n.peer, Peers: n.c.peerList(), CAFile: filepath.Join(n.c.dir, "certs", transport.CACertFile),
		CertFile: n.file("node.pem"), KeyFile: n.file("node-key.pem")}.Flags()
	cfg["dev"] = "true"
	cfg["log-level"] = "debug"
	cfg["audit-max-age"] = "0s" // Tests read the audit file, which would be rotated at midnight UTC.
	if lean := os.Getenv(launch.LeanHTTP); lean != "" {
		cfg["lean-http"] = lean
	}
	c, err := config.Load("", func(string) (string, bool) { return "", false }, cfg)
	must(n.c.TB, err)
	if n.c.o.Config != nil {
		n.c.o.Config(n.i, &c)
	}
	n.Configure(c)
}

// Configure sets the configuration that the node uses from its next start on.
func (n *Node) Configure(c config.Node) {
	n.c.TB.Helper()
	n.Config = c
	raw, err := marshalConfig(c)
	must(n.c.TB, err)
	must(n.c.TB, os.WriteFile(n.file("config.yaml"), raw, 0o600))
}

// marshalConfig returns c as a YAML file with only the settings that differ from the defaults, as users write it. An
// earlier release would reject a file that names newer settings.
func marshalConfig(c config.Node) ([]byte, error) {
	// Ignore the validation error, because the required settings are missing here.
	defaults, _ := config.Load("", func(string) (string, bool) { return "", false },
		map[string]string{"dev": strconv.FormatBool(c.Dev)})
	defaults.Dev = false
	var all, usual map[string]any
	for from, to := range map[*config.Node]*map[string]any{&c: &all, &defaults: &usual} {
		raw, err := yaml.Marshal(*from)
		if err == nil {
			err = yaml.Unmarshal(raw, to)
		}
		if err != nil {
			return nil, err
		}
	}
	return yaml.Marshal(withoutDefaults(all, usual))
}

// withoutDefaults returns the entries of the first map that differ from those in the second.
func withoutDefaults(all, usual map[string]any) map[string]any {
	left := map[string]any{}
	for name, value := range all {
		group, isGroup := value.(map[string]any)
		common, _ := usual[name].(map[string]any)
		if isGroup {
			value = withoutDefaults(group, common)
		}
		if !reflect.DeepEqual(value, usual[name]) && !(isGroup && len(value.(map[string]any)) == 0) {
			left[name] = value
		}
	}
	return left
}

func (c *Cluster) peerList() []string {
	var list []string
	for _, n := range c.Nodes {
		list = append(list, n.Name+"="+n.peer)
	}
	return list
}
