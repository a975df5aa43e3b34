package lab

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
)

const callTimeout = 10 * time.Second

// Node is one server process of a cluster.
type Node struct {
	URL string
	PID int // 0 while the node is not running
}

// Address returns the node's host:port.
func (n Node) Address() string {
	_, address, _ := strings.Cut(n.URL, "://")
	return address
}

// Cluster is a running 'lockstep dev' cluster. Its addresses and credentials come from the file that 'lockstep dev
// --env-file' writes. A Cluster is not safe for concurrent use.
type Cluster struct {
	Nodes []Node

	env        map[string]string
	envFile    string
	devProcess *launch.Process   // the 'lockstep dev' process; nil if the cluster runs without one that we started
	servers    []*launch.Process // the node processes, after RestartWithEmptyDisks or Move
	hosts      []Host            // the nodes' hosts, after Move
	client     http.Client
	program    string // path of the lockstep binary
	dataDir    string // the data directory
	basePort   int
}

// DevOptions configures StartDev.
type DevOptions struct {
	Dir      string // contains the lockstep binary and receives the data
	BasePort int
	DataDir  string   // data directory that outlives the cluster; default is a directory in Dir
	Nodes    int      // default 3
	Replicas int      // additional nodes without a vote
	Vault    bool     // also serve Vault's API
	KMIP     bool     // also serve KMIP
	Env      []string // NAME=value entries added to this process's environment for the nodes
}

// StartDev runs 'lockstep dev' and waits until the cluster is ready, which 'lockstep dev' signals by writing its env
// file.
func StartDev(ctx context.Context, o DevOptions) (*Cluster, error) {
	if o.DataDir == "" {
		o.DataDir = filepath.Join(o.Dir, "data")
	}
	if o.Nodes == 0 {
		o.Nodes = 3
	}
	c := &Cluster{envFile: filepath.Join(o.Dir, "dev.env"), program: filepath.Join(o.Dir, "lockstep"),
		dataDir:  o.DataDir,
		basePort: o.BasePort}
	err := os.RemoveAll(c.envFile) // Remove the env file of an earlier cluster.
	if err != nil {
		return nil, err
	}
	args := []string{"dev", "--base-port", strconv.Itoa(o.BasePort), "--data", o.DataDir, "--env-file", c.envFile,
		"--nodes", strconv.Itoa(o.Nodes), "--replicas", strconv.Itoa(o.Replicas)}
	if o.KMIP {
		args = append(args, "--kmip")
	}
	if o.Vault {
		args = append(args, "--vault")
	}
	c.devProcess, err = launch.Start(command(ctx, o.Env, c.program, args...))
	if err != nil {
		return nil, err
	}
	_, err = c.devProcess.AwaitDev(ctx, startTimeout, c.envFile)
	if err == nil {
		err = c.Reload()
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// RestartWithSettings restarts the cluster's only node with extra settings of the form LOCKSTEP_NAME=value. It runs
// 'lockstep server' directly, because 'lockstep dev' passes only a few such variables on to its nodes.
func (c *Cluster) RestartWithSettings(ctx context.Context, settings ...string) error {
	if len(c.Nodes) != 1 || c.devProcess == nil {
		return errors.New("only a cluster of one node that was started here is started again")
	}
	Stop(c.devProcess)
	var err error
	if c.devProcess, err = launch.Start(command(ctx, settings, c.program, "server", "--config",
		filepath.Join(c.dataDir, "node-0", "config.yaml"))); err != nil {
		return err
	}
	c.Nodes[0].PID = c.devProcess.PID()
	err = c.devProcess.Await(ctx, startTimeout, func() bool { return c.RunCLI(ctx, "operator", "unseal") == nil })
	if err != nil {
		return err
	}
	return c.AwaitReady(ctx)
}

// RestartWithEmptyDisks stops a cluster that StartDev started, and restarts its nodes with empty data directories. It
// returns once a node is the leader.
func (c *Cluster) RestartWithEmptyDisks(ctx context.Context) error {
	Stop(c.devProcess)
	c.devProcess = nil
	for i := range c.Nodes {
		dir := filepath.Join(c.dataDir, fmt.Sprint("node-", i))
		if err := os.RemoveAll(filepath.Join(dir, "data")); err != nil {
			return err
		}
		p, err := launch.Start(command(ctx, nil, c.program, "server", "--log-level", "error", "--config",
			filepath.Join(dir, "config.yaml")))
		if err != nil {
			return err
		}
		c.servers, c.Nodes[i].PID = append(c.servers, p), p.PID()
	}
	return c.servers[0].Await(ctx, startTimeout, func() bool {
		return slices.ContainsFunc(c.Nodes, func(n Node) bool {
			h, err := c.Health(ctx, n)
			return err == nil && h.Leader
		})
	})
}

// RunCLI runs the lockstep CLI as root against a cluster that StartDev started, with the key shares on standard input.
func (c *Cluster) RunCLI(ctx context.Context, args ...string) error {
	cmd := exec.CommandContext(ctx, c.program, args...)
	for name, value := range c.env {
		cmd.Env = append(cmd.Env, name+"="+value)
	}
	cmd.Stdin = strings.NewReader(strings.Join(c.Shares(), "\n"))
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("lockstep %s: %w: %s", strings.Join(args, " "), err, bytes.TrimSpace(out))
	}
	return nil
}

// OpenDev returns the running cluster that envFile describes.
func OpenDev(envFile string) (*Cluster, error) {
	c := &Cluster{envFile: envFile}
	return c, c.Reload()
}

// Reload reads the env file again. The file changes whenever a node is restarted.
func (c *Cluster) Reload() error {
	dev, err := launch.ReadDev(c.envFile)
	if err != nil {
		return err
	}
	c.env = dev.Env
	c.Nodes = nil
	for i, url := range dev.URLs {
		c.Nodes = append(c.Nodes, Node{url, dev.PIDs[i]})
	}
	return nil
}

// Close stops the cluster if StartDev started it.
func (c *Cluster) Close() {
	// Stop the nodes in reverse order, which leaves the voters for last. A stopping node still has data to write, and
	// writes need a quorum.
	for _, p := range slices.Backward(c.servers) {
		Stop(p)
	}
	if c.devProcess != nil {
		Stop(c.devProcess)
	}
}

// Credential is an access key.
type Credential struct{ ID, Secret string }

// Root returns the access key of the operator account's root.
func (c *Cluster) Root() Credential {
	return Credential{c.env["LOCKSTEP_ACCESS_KEY_ID"], c.env["LOCKSTEP_SECRET_ACCESS_KEY"]}
}

// VaultURL returns the URL at which a node serves Vault's API, or "" if the cluster does not serve that API.
func (c *Cluster) VaultURL(n Node) string {
	urls := strings.Split(c.env["LOCKSTEP_VAULT_ADDR"], ",")
	if i := slices.Index(c.Nodes, n); i >= 0 && i < len(urls) {
		return urls[i]
	}
	return ""
}

// KMIPAddress returns the host:port at which node i serves KMIP. The cluster must have DevOptions.KMIP.
func (c *Cluster) KMIPAddress(i int) string {
	return strings.Split(c.env["LOCKSTEP_KMIP_ADDR"], ",")[i]
}

// Shares returns the key shares that unseal the cluster.
func (c *Cluster) Shares() []string { return strings.Split(c.env["LOCKSTEP_UNSEAL_SHARES"], ",") }

// Health returns a node's health. It also succeeds for an unhealthy node, as long as the node responds with a health
// report.
func (c *Cluster) Health(ctx context.Context, n Node) (launch.Health, error) {
	return launch.HealthOf(ctx, &c.client, n.URL)
}

// AwaitReady waits until every node serves crypto and accepts writes.
func (c *Cluster) AwaitReady(ctx context.Context) error {
	ready := func(h launch.Health) bool { return h.Serves && h.Writes }
	for _, n := range c.Nodes {
		if err := launch.AwaitHealth(ctx, startTimeout, &c.client, n.URL, ready); err != nil {
			return err
		}
	}
	return nil
}

// Leader returns the index of the leader in c.Nodes. It returns an error if any node does not serve.
func (c *Cluster) Leader(ctx context.Context) (int, error) {
	leader := -1
	for i, n := range c.Nodes {
		h, err := c.Health(ctx, n)
		if err != nil {
			return -1, err
		}
		if !h.Serves {
			return -1, fmt.Errorf("%s does not serve: %s", n.URL, h.Reason)
		}
		if h.Leader {
			leader = i
		}
	}
	if leader < 0 {
		return -1, errors.New("no node leads")
	}
	return leader, nil
}

// Others returns all nodes except node i.
func (c *Cluster) Others(i int) []Node {
	others := append([]Node{}, c.Nodes[:i]...)
	return append(others, c.Nodes[i+1:]...)
}

// Kill kills node i with SIGKILL, to simulate a crash.
func (c *Cluster) Kill(i int) error { return syscall.Kill(c.Nodes[i].PID, syscall.SIGKILL) }

// Restart restarts a killed node. The node is unsealed and serving when Restart returns.
func (c *Cluster) Restart(ctx context.Context, i int) error {
	if c.hosts != nil {
		if err := c.startOnHost(ctx, i); err != nil {
			return err
		}
		return c.unseal(ctx, i)
	}
	cmd := exec.CommandContext(ctx, c.program, "dev", "restart", strconv.Itoa(i), "--base-port", strconv.Itoa(c.basePort))
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("lockstep dev restart %d: %w: %s", i, err, bytes.TrimSpace(out))
	}
	return c.Reload()
}

// StatusError is the error for a response whose status is not 2xx.
type StatusError struct {
	Request string
	Status  int
	Body    []byte
}

// Error implements error.
func (e *StatusError) Error() string {
	return fmt.Sprintf("%s: %d: %s", e.Request, e.Status, bytes.TrimSpace(e.Body))
}

// Call makes one request as root and decodes the response.
func (c *Cluster) Call(ctx context.Context, method, url, body string, answer any) error {
	return c.CallWithin(ctx, callTimeout, method, url, body, answer)
}

// CallWithin is Call with another time limit.
func (c *Cluster) CallWithin(ctx context.Context, limit time.Duration, method, url, body string, answer any) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return err
	}
	r.SetBasicAuth(c.Root().ID, c.Root().Secret)
	got, err := c.client.Do(r)
	if err != nil {
		return err
	}
	defer got.Body.Close()
	text, err := io.ReadAll(io.LimitReader(got.Body, 1<<20))
	if err != nil {
		return err
	}
	if got.StatusCode/100 != 2 {
		return &StatusError{method + " " + url, got.StatusCode, text}
	}
	return json.Unmarshal(text, answer)
}

// CreateKey creates a key through a node and returns its id.
func (c *Cluster) CreateKey(ctx context.Context, through Node) (string, error) {
	var created struct {
		Key struct {
			ID string `json:"key_id"`
		} `json:"key"`
	}
	err := c.Call(ctx, http.MethodPost, through.URL+"/v1/keys", `{"description":"bench"}`, &created)
	return created.Key.ID, err
}

// CreateAccount creates an account and returns the access key of its root. Benchmarks need several accounts, because
// the number of keys per account is limited.
func (c *Cluster) CreateAccount(ctx context.Context) (Credential, error) {
	var created struct {
		ID     string `json:"access_key_id"`
		Secret string `json:"secret_access_key"`
	}
	err := c.Call(ctx, http.MethodPost, c.Nodes[0].URL+"/v1/accounts", "{}", &created)
	return Credential{created.ID, created.Secret}, err
}
