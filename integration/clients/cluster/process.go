package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/lockstep-kms/lockstep/integration/clients/launch"
)

// waitTimeout limits the wait for a condition. It is generous, because the machine may be under load and no test
// measures the time taken.
const waitTimeout = 90 * time.Second

func eventually(what string, condition func() error) error {
	deadline := time.Now().Add(waitTimeout)
	for {
		err := condition()
		if err == nil {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("%s: %w", what, err)
		}
		time.Sleep(25 * time.Millisecond)
	}
}

// process is a child process that exits when this process ends, for whatever reason. The child watches a pipe that only
// this process holds open.
type process struct {
	*launch.Process
	pipe io.Closer
}

func spawn(output string, name string, args ...string) (*process, error) {
	log, err := os.OpenFile(output, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	r, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer r.Close()
	cmd := exec.Command(name, args...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.Env = r, log, log, launch.Environ()
	child, err := launch.Start(cmd)
	if err != nil {
		w.Close()
		return nil, err
	}
	go func() { child.Wait(); w.Close() }()
	return &process{child, w}, nil
}

// checkExited returns an error if the process has ended.
func (p *process) checkExited() error {
	if p.Running() {
		return nil
	}
	return fmt.Errorf("the process ended: %v", p.Wait())
}

// stop lets the process shut down cleanly.
func (p *process) stop() error {
	p.pipe.Close()
	return p.WaitOrKill(waitTimeout)
}

// tail returns the end of a log file, for an error message.
func tail(path string) string {
	raw, _ := os.ReadFile(path)
	return string(raw[max(0, len(raw)-4096):])
}

// devNodes are the nodes of one 'lockstep dev'.
type devNodes struct {
	dev      *process
	envFile  string
	basePort int
}

// untilPipeCloses is a shell script that runs its arguments as a command, and sends the command SIGTERM when standard
// input closes.
const untilPipeCloses = `exec 3<&0; "$@" </dev/null 3<&- & pid=$!; (cat <&3 >/dev/null; kill $pid 2>/dev/null) & end=$!; wait $pid; status=$?; kill $end 2>/dev/null; exit $status`

func (c *Cluster) startDev(regions []string) error {
	path, err := binary()
	if err != nil {
		return err
	}
	d := &devNodes{envFile: filepath.Join(c.dir, "env")}
	if d.basePort, err = basePort(); err != nil {
		return err
	}
	log := filepath.Join(c.dir, "dev.log")
	d.dev, err = spawn(log, "sh", "-c", untilPipeCloses, "dev", path, "dev", "--nodes", "3", "--vault", "--base-port", strconv.Itoa(d.basePort),
		"--env-file", d.envFile, "--account-id", account, "--regions", strings.Join(regions, ","))
	if err != nil {
		return err
	}
	c.nodes = d
	dev, err := d.dev.AwaitDev(context.Background(), waitTimeout, d.envFile)
	if err != nil {
		return fmt.Errorf("%w\n%s", err, tail(log))
	}
	env := dev.Env
	c.Nodes = dev.URLs
	c.Vault = strings.Split(env["LOCKSTEP_VAULT_ADDR"], ",")
	c.AccessKeyID, c.SecretAccessKey = env["LOCKSTEP_ACCESS_KEY_ID"], env["LOCKSTEP_SECRET_ACCESS_KEY"]
	addr, stop, err := startHTTPProxy(c.Nodes)
	if err != nil {
		return err
	}
	c.URL, c.close = "http://"+addr, append(c.close, stop)
	return nil
}

func (d *devNodes) kill(n int) error {
	dev, err := launch.ReadDev(d.envFile)
	if err != nil {
		return err
	}
	pid := dev.PIDs[n]
	if pid <= 0 {
		return fmt.Errorf("node %d does not run", n)
	}
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		return err
	}
	// 'lockstep dev' reaps the process, after which signalling it fails.
	return eventually("the end of the node", func() error {
		if err := syscall.Kill(pid, 0); !errors.Is(err, syscall.ESRCH) {
			return fmt.Errorf("process %d is still there: %v", pid, err)
		}
		return nil
	})
}

func (d *devNodes) restart(n int) error {
	_, err := run(nil, "", "dev", "restart", strconv.Itoa(n), "--base-port", strconv.Itoa(d.basePort))
	return err
}

func (d *devNodes) stop() error { return d.dev.stop() }

// servers are 'lockstep server' processes, set up with the same commands that an operator uses.
type servers struct {
	path      string
	dir       string
	env       []string // environment for the lockstep CLI
	addrs     []string
	args      [][]string // of each process
	processes []*process
	shares    []string
	peerAddrs []string // where the other nodes reach each node
	link      *link
}

func (c *Cluster) startServers(o Options) error {
	path, err := binary()
	if err != nil {
		return err
	}
	var ports []int // the API port of each node
	for len(ports) == 0 || o.TwoSites && len(ports) < 2*siteNodes {
		base, err := basePort()
		if err != nil {
			return err
		}
		ports = append(ports, base, base+1, base+2)
	}
	certs := filepath.Join(c.dir, "certs")
	c.CAFile = filepath.Join(certs, "ca.pem")
	if _, err := run(nil, "", "cert", "ca", "--out", certs); err != nil {
		return err
	}
	s := &servers{path: path, dir: c.dir, processes: make([]*process, len(ports)), link: &link{sites: map[int]int{}}}
	var peers []string
	for n, port := range ports {
		peer := fmt.Sprintf("127.0.0.1:%d", port+100)
		if o.TwoSites {
			relay, err := s.link.relay(n, peer)
			if err != nil {
				return err
			}
			c.close = append(c.close, func() { relay.Close() })
			peer = relay.Addr().String()
		}
		s.peerAddrs = append(s.peerAddrs, peer)
		peers = append(peers, fmt.Sprintf("node-%d=%s", n, peer))
		s.addrs = append(s.addrs, fmt.Sprintf("https://127.0.0.1:%d", port))
		c.Vault = append(c.Vault, fmt.Sprintf("https://127.0.0.1:%d", port+200))
	}
	if o.KMIP {
		if c.KMIP, err = hostsWithOnePort(len(ports)); err != nil {
			return err
		}
	}
	for n, port := range ports {
		own := o
		if o.KMIP {
			own.Config = "kmip_listen: " + c.KMIP[n] + "\n" + o.Config
		}
		if err := s.configure(n, port, certs, peers, own); err != nil {
			return err
		}
	}
	c.Nodes, c.nodes = s.addrs, s
	s.env = []string{"LOCKSTEP_ADDR=" + strings.Join(s.addrs, ","), "LOCKSTEP_CACERT=" + c.CAFile}
	for n := range ports {
		if err := s.start(n); err != nil {
			return err
		}
	}
	if !o.Uninitialized {
		if err := s.initialize(c); err != nil {
			return fmt.Errorf("%w\n%s", err, tail(s.log(0)))
		}
		c.Shares = s.shares
	}
	for n := range ports {
		if err := s.unseal(n); err != nil {
			return fmt.Errorf("%w\n%s", err, tail(s.log(n)))
		}
	}
	addr, stop, err := startTCPProxy(c.Nodes)
	if err != nil {
		return err
	}
	c.URL, c.close = "https://"+addr, append(c.close, stop)
	return nil
}

// configure creates the certificates and the configuration file of node n.
func (s *servers) configure(n, port int, certs string, peers []string, o Options) error {
	node := fmt.Sprintf("node-%d", n)
	for _, args := range [][]string{{"node", node}, {"server", node + "-api", "--host", "localhost"}} {
		args = append([]string{"cert"}, append(args, "--host", "127.0.0.1", "--ca", certs, "--out", certs)...)
		if _, err := run(nil, "", args...); err != nil {
			return err
		}
	}
	file := func(name string) string { return filepath.Join(certs, name) }
	if err := os.MkdirAll(filepath.Join(s.dir, node), 0o700); err != nil {
		return err
	}
	flags := launch.Node{Name: node, DataDir: filepath.Join(s.dir, node, "data"), API: s.addrs[n],
		AuditFile: filepath.Join(s.dir, node, "audit.jsonl"), Peer: s.peerAddrs[n], Peers: peers,
		PeerListen: fmt.Sprint("127.0.0.1:", port+100),
		CAFile:     file("ca.pem"), CertFile: file(node + ".pem"), KeyFile: file(node + "-key.pem")}.Flags()
	flags["api-tls-cert-file"] = file(node + "-api.pem")
	flags["api-tls-key-file"] = file(node + "-api-key.pem")
	flags["config"] = s.config(n)
	flags["exit-with-stdin"] = "true"
	s.args = append(s.args, launch.ServerArgs(flags))
	text := fmt.Sprintf(`operator_account_id: %q
regions: [%s]
allow_unlocked_memory: true
client_certificates: true
vault_listen: 127.0.0.1:%d
`, account, strings.Join(o.Regions, ", "), port+200)
	if o.TwoSites {
		text += siteSettings(n)
	}
	return os.WriteFile(s.config(n), []byte(text+o.Config), 0o600)
}

func (s *servers) config(n int) string { return filepath.Join(s.dir, fmt.Sprintf("node-%d.yaml", n)) }
func (s *servers) log(n int) string    { return filepath.Join(s.dir, fmt.Sprintf("node-%d.log", n)) }

func (s *servers) start(n int) (err error) {
	s.processes[n], err = spawn(s.log(n), s.path, s.args[n]...)
	if err == nil {
		s.link.notePID(n, s.processes[n].PID())
	}
	return err
}

func (s *servers) initialize(c *Cluster) error {
	return eventually("operator init", func() error {
		out, err := run(s.env, "", "operator", "init", "--shares", "5", "--threshold", "3", "-o", "json")
		if err != nil {
			return err
		}
		var answer struct {
			Shares          []string `json:"shares"`
			AccessKeyID     string   `json:"access_key_id"`
			SecretAccessKey string   `json:"secret_access_key"`
		}
		if err := json.Unmarshal([]byte(out), &answer); err != nil || len(answer.Shares) != 5 {
			return fmt.Errorf("operator init printed %d bytes that hold no five shares: %v", len(out), err)
		}
		s.shares, c.AccessKeyID, c.SecretAccessKey = answer.Shares, answer.AccessKeyID, answer.SecretAccessKey
		return nil
	})
}

// unseal submits shares to node n until it serves. It ignores errors for shares that the node already has.
func (s *servers) unseal(n int) error {
	if s.shares == nil { // The test unseals the nodes itself.
		return s.awaitKnownLeader(n)
	}
	env := append(s.env[1:2:2], "LOCKSTEP_ADDR="+s.addrs[n])
	return eventually("unsealing", func() error {
		_, err := run(env, "", "health", "--addr", s.addrs[n])
		if err == nil {
			return nil
		}
		for _, share := range s.shares[:3] {
			run(env, share+"\n", "operator", "unseal")
		}
		return err
	})
}

func (s *servers) kill(n int) error {
	if err := s.processes[n].checkExited(); err != nil {
		return err
	}
	s.processes[n].Kill()
	return nil
}

func (s *servers) restart(n int) error {
	if s.processes[n].checkExited() == nil {
		return fmt.Errorf("node %d runs", n)
	}
	if err := s.start(n); err != nil {
		return err
	}
	return s.unseal(n)
}

func (s *servers) stop() error {
	var errs []error
	for _, p := range s.processes {
		if p != nil && p.checkExited() == nil {
			errs = append(errs, p.stop())
		}
	}
	return errors.Join(errs...)
}
