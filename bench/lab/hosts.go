package lab

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
)

// Host is a place with its own network in which a node can run, such as a Linux network namespace.
type Host struct {
	IP    string
	Start func(*exec.Cmd) error
	Dial  func(ctx context.Context, address string) (net.Conn, error)
	Site  string // the site of the node; "" for none
}

// MoveToHosts stops a cluster that StartDev started, and restarts node i on hosts[i]. The nodes reach each other at the
// hosts' addresses. Each node's API still listens on the loopback interface of its host. Call can reach the API
// there, because it dials through the host. Command and Load cannot.
func (c *Cluster) MoveToHosts(ctx context.Context, hosts []Host) error {
	Stop(c.devProcess)
	c.devProcess, c.hosts = nil, hosts
	c.client.Transport = &http.Transport{DialContext: c.dialOnHost(slices.Clone(c.Nodes))}
	var moves []string
	for i, h := range hosts {
		peerPort := fmt.Sprint(":", c.basePort+100+i)
		moves = append(moves, "127.0.0.1"+peerPort, h.IP+peerPort)
	}
	return c.startWithConfig(ctx, strings.NewReplacer(moves...).Replace)
}

// startWithConfig rewrites each stopped node's configuration file with edit, starts the node on its host and unseals
// it.
func (c *Cluster) startWithConfig(ctx context.Context, edit func(config string) string) error {
	for i := range c.Nodes {
		text, err := os.ReadFile(c.configPath(i))
		if err == nil {
			err = os.WriteFile(c.configPath(i), []byte(edit(string(text))), 0o600)
		}
		if err == nil {
			err = c.startOnHost(ctx, i)
		}
		if err != nil {
			return err
		}
	}
	for i := range c.Nodes {
		if err := c.unseal(ctx, i); err != nil {
			return err
		}
	}
	return c.AwaitReady(ctx)
}

func (c *Cluster) dialOnHost(nodes []Node) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, _, address string) (net.Conn, error) {
		i := slices.IndexFunc(nodes, func(n Node) bool { return n.Address() == address })
		if i < 0 {
			return nil, fmt.Errorf("%s is no node", address)
		}
		return c.hosts[i].Dial(ctx, address)
	}
}

func (c *Cluster) configPath(i int) string {
	return filepath.Join(c.dataDir, fmt.Sprint("node-", i), "config.yaml")
}

func (c *Cluster) startOnHost(ctx context.Context, i int) error {
	log, err := os.Create(filepath.Join(filepath.Dir(c.configPath(i)), "server.log"))
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := command(ctx, nil, c.program, "server", "--config", c.configPath(i))
	if site := c.hosts[i].Site; site != "" {
		cmd.Args = append(cmd.Args, "--site", site)
	}
	cmd.Stderr = log
	if err := c.hosts[i].Start(cmd); err != nil {
		return err
	}
	p := launch.Watch(cmd)
	c.servers, c.Nodes[i].PID = append(c.servers, p), p.PID()
	return nil
}

// unseal submits shares to a node on a host until the node serves.
func (c *Cluster) unseal(ctx context.Context, i int) error {
	n := c.Nodes[i]
	p := c.servers[slices.IndexFunc(c.servers, func(p *launch.Process) bool { return p.PID() == n.PID })]
	var last error
	err := p.Await(ctx, startTimeout, func() bool {
		var h launch.Health
		if h, last = c.Health(ctx, n); h.Sealed && h.Initialized {
			for _, share := range c.Shares() {
				last = c.Call(ctx, http.MethodPost, n.URL+"/v1/sys/unseal", fmt.Sprintf(`{"share":%q}`, share), new(struct{}))
			}
		}
		return h.Serves
	})
	if err != nil {
		return fmt.Errorf("node-%d: %w", i, errors.Join(err, last))
	}
	return nil
}
