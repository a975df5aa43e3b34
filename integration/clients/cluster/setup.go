package cluster

import (
	"errors"
	"fmt"
	"path/filepath"
	"syscall"
	"testing"
)

// Setup starts a private cluster from the unchanged files that 'lockstep setup' writes. The nodes' certificates also
// name kms.example.com, the load balancer of the manual. The cluster has no URL.
func Setup(tb testing.TB) *Cluster {
	tb.Helper()
	c := &Cluster{Region: "us-east-1", Account: account, dir: tb.TempDir()}
	tb.Cleanup(func() {
		if err := c.stop(); err != nil {
			tb.Errorf("stopping the cluster: %v", err)
		}
	})
	if err := c.setup(); err != nil {
		tb.Fatal(err)
	}
	return c
}

func (c *Cluster) setup() error {
	path, err := binary()
	if err != nil {
		return err
	}
	port, err := basePort(300, 301, 302) // for KMIP
	if err != nil {
		return err
	}
	out := filepath.Join(c.dir, "setup")
	c.CAFile = filepath.Join(out, "operator", "ca.pem")
	s := &servers{path: path, dir: c.dir, processes: make([]*process, siteNodes), link: &link{sites: map[int]int{}},
		env: []string{"LOCKSTEP_PROFILE=" + filepath.Dir(c.CAFile), "LOCKSTEP_CACERT=" + c.CAFile}}
	args := []string{"setup", "--out", out, "--host", "kms.example.com"}
	for n := range s.processes {
		name := fmt.Sprint("node-", n)
		config := filepath.Join(out, name, "config.yaml")
		args = append(args, fmt.Sprintf("%s=127.0.0.1:%d", name, port+n))
		s.args = append(s.args, []string{"server", "--config", config, "--exit-with-stdin"})
		s.addrs = append(s.addrs, fmt.Sprint("https://127.0.0.1:", port+n))
		c.Vault = append(c.Vault, fmt.Sprint("https://127.0.0.1:", port+n+200))
	}
	if _, err := run(nil, "", args...); err != nil {
		return err
	}
	c.Nodes = s.addrs
	c.nodes = s
	if err := errors.Join(s.start(0), s.start(1), s.start(2)); err != nil {
		return err
	}
	if err := s.initialize(c); err != nil {
		return fmt.Errorf("%w\n%s", err, tail(s.log(0)))
	}
	c.Shares = s.shares
	return errors.Join(s.unseal(0), s.unseal(1), s.unseal(2))
}

// Stop ends node n with SIGTERM and returns when it is gone. It applies only with TLS.
func (c *Cluster) Stop(tb testing.TB, n int) {
	tb.Helper()
	p := c.nodes.(*servers).processes[n]
	p.Signal(syscall.SIGTERM)
	if err := p.WaitOrKill(waitTimeout); err != nil {
		tb.Fatalf("stopping node %d: %v", n, err)
	}
}

// Freeze suspends node n until resume is called. Its ports still accept connections. It applies only with TLS.
func (c *Cluster) Freeze(tb testing.TB, n int) (resume func()) {
	p := c.nodes.(*servers).processes[n]
	p.Signal(syscall.SIGSTOP)
	resume = func() { p.Signal(syscall.SIGCONT) }
	tb.Cleanup(resume)
	return resume
}
