package launch

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"
)

// This file has what all clusters of tests and benchmarks share: how a node is configured, how 'lockstep dev' tells of
// its nodes, and when a node serves. The harnesses add where the nodes run and which faults they meet.

// Node describes one node of a cluster.
type Node struct {
	Name       string
	DataDir    string
	AuditFile  string
	API        string   // URL; with http the node runs as a development node
	Peer       string   // host:port at which the other nodes reach it
	PeerListen string   // needed only if a relay listens at Peer
	Peers      []string // NAME=HOST:PORT

	CAFile, CertFile, KeyFile string // for both the API and the other nodes
}

// Flags returns the node's settings by the names of their flags. Every release knows them.
func (n Node) Flags() map[string]string {
	scheme, listen, _ := strings.Cut(n.API, "://")
	flags := map[string]string{
		"name":               n.Name,
		"data-dir":           n.DataDir,
		"audit-file":         n.AuditFile,
		"api-listen":         listen,
		"api-addr":           n.API,
		"peer-listen":        cmp.Or(n.PeerListen, n.Peer),
		"peer-addr":          n.Peer,
		"peers":              strings.Join(n.Peers, ","),
		"peer-tls-ca-file":   n.CAFile,
		"peer-tls-cert-file": n.CertFile,
		"peer-tls-key-file":  n.KeyFile,
	}
	if scheme == "https" {
		flags["api-tls-cert-file"] = n.CertFile
		flags["api-tls-key-file"] = n.KeyFile
	} else {
		flags["dev"] = "true"
	}
	return flags
}

// ServerArgs returns the arguments that run a node with the given flags.
func ServerArgs(flags map[string]string) []string {
	args := []string{"server"}
	for name, value := range flags {
		args = append(args, "--"+name+"="+value)
	}
	return args
}

// Dev is the content of the file that 'lockstep dev --env-file' writes once it is ready, and after each restart.
type Dev struct {
	Env  map[string]string
	URLs []string
	PIDs []int // 0 for a node that is not running
}

// ReadDev reads such a file.
func ReadDev(file string) (Dev, error) {
	content, err := os.ReadFile(file)
	if err != nil {
		return Dev{}, err
	}
	d := Dev{Env: map[string]string{}}
	for line := range strings.Lines(string(content)) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok {
			d.Env[name] = value
		}
	}
	d.URLs = strings.Split(d.Env["LOCKSTEP_ADDR"], ",")
	for word := range strings.SplitSeq(d.Env["LOCKSTEP_NODE_PIDS"], ",") {
		pid, err := strconv.Atoi(word)
		if err != nil {
			return Dev{}, fmt.Errorf("%s: process id %q", file, word)
		}
		d.PIDs = append(d.PIDs, pid)
	}
	if len(d.URLs) != len(d.PIDs) {
		return Dev{}, fmt.Errorf("%s: %d addresses and %d process ids", file, len(d.URLs), len(d.PIDs))
	}
	return d, nil
}

// AwaitDev waits until a process of 'lockstep dev' has written its file.
func (p *Process) AwaitDev(ctx context.Context, limit time.Duration, file string) (d Dev, err error) {
	gaveUp := p.Await(ctx, limit, func() bool {
		d, err = ReadDev(file)
		return !errors.Is(err, os.ErrNotExist)
	})
	return d, cmp.Or(gaveUp, err)
}

// Health is the response of a node's health endpoint.
type Health struct {
	Leader       bool   `json:"leader"`
	Initialized  bool   `json:"initialized"`
	Sealed       bool   `json:"sealed"`
	Serves       bool   `json:"can_serve_crypto"`
	Writes       bool   `json:"can_write"`
	Reason       string `json:"reason"`
	AppliedIndex uint64 `json:"applied_index"`
	CutOff       bool   `json:"cut_off"`
}

// HealthOf asks the node at a URL. An unhealthy node is no error.
func HealthOf(ctx context.Context, client *http.Client, url string) (h Health, err error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	q, err := http.NewRequestWithContext(ctx, http.MethodGet, url+"/v1/sys/health", nil)
	if err != nil {
		return h, err
	}
	r, err := client.Do(q)
	if err != nil {
		return h, err
	}
	defer r.Body.Close()
	err = json.NewDecoder(r.Body).Decode(&h)
	return h, err
}

// AwaitHealth polls the node at a URL until its health is as wanted, or limit has passed.
func AwaitHealth(ctx context.Context, limit time.Duration, client *http.Client, url string,
	wanted func(Health) bool) error {
	deadline := time.After(limit)
	for {
		h, err := HealthOf(ctx, client, url)
		if err == nil && wanted(h) {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-deadline:
			return fmt.Errorf("%s was not ready after %v: %w", url, limit, cmp.Or(err, errors.New(h.Reason)))
		case <-time.After(20 * time.Millisecond):
		}
	}
}
