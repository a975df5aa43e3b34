package dev

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/internal/platform"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/outfile"
	"github.com/lockstep-kms/lockstep/internal/text"
)

// secrets holds the key shares and the root access key of a dev cluster. They are stored in dev.json, so that a
// cluster with a --data folder can be unsealed again at its next start.
type secrets struct {
	Shares          []string `json:"shares"`
	Threshold       int      `json:"threshold"`
	AccessKeyID     string   `json:"access_key_id"`
	SecretAccessKey string   `json:"secret_access_key"`
}

// node is one child process.
type node struct {
	name       string
	dir        string
	configPath string
	cmd        *exec.Cmd     // the running process, or nil if it has exited
	stdin      *os.File      // write end of the child's standard input; closing it stops the child
	done       chan struct{} // closed when the current process has been reaped
	exitErr    error         // set if the last process exited unexpectedly
	logStart   int64         // size of server.log when the last process started
}

// cluster is a running dev cluster.
type cluster struct {
	opts        options
	executable  string
	dir         string
	temporary   bool
	lock        *os.File
	spawner     *spawner
	events      chan string // lines for printEvents to print
	ready       atomic.Bool // set once the cluster has become ready; the env file exists from then on
	wroteEnv    atomic.Bool // set once this cluster has written the env file
	secrets     atomic.Pointer[secrets]
	controlOpen bool  // set once the control socket is open
	vaultErr    error // why the cluster does without Vault's API, if that was optional

	mu       sync.Mutex
	nodes    []*node // guarded by mu (the pointed-to values too)
	stopping bool    // guarded by mu
}

func newCluster(o options) (_ *cluster, err error) {
	executable, err := os.Executable()
	if err != nil {
		return nil, err
	}
	d := &cluster{opts: o, executable: executable, dir: o.dataDir, events: make(chan string, 64), spawner: newSpawner()}
	if d.dir == "" {
		d.temporary = true
		if d.dir, err = os.MkdirTemp("", "lockstep-dev-"); err != nil {
			return nil, err
		}
	} else if err := os.MkdirAll(d.dir, 0o700); err != nil {
		return nil, err
	}
	if d.dir, err = filepath.Abs(d.dir); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			d.close()
		}
	}()
	if err := d.takeLock(); err != nil {
		return nil, err
	}
	if err := d.checkPorts(); err != nil {
		return nil, err
	}
	if err := d.loadSecrets(); err != nil {
		return nil, err
	}
	return d, d.writeConfigs()
}

// takeLock prevents a second 'lockstep dev' from using the same folder.
func (d *cluster) takeLock() error {
	f, err := os.OpenFile(filepath.Join(d.dir, "dev.lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	if err := platform.LockFile(f); err != nil {
		f.Close()
		return fmt.Errorf("%s is in use by another 'lockstep dev'", d.dir)
	}
	d.lock = f
	return nil
}

func (d *cluster) apiAddr(i int) string   { return fmt.Sprintf("127.0.0.1:%d", d.opts.basePort+i) }
func (d *cluster) peerAddr(i int) string  { return fmt.Sprintf("127.0.0.1:%d", d.opts.basePort+100+i) }
func (d *cluster) vaultAddr(i int) string { return fmt.Sprintf("127.0.0.1:%d", d.opts.basePort+200+i) }

// checkPorts returns an error if a port that the nodes need is in use, and turns Vault's API off if that is optional
// and lacks a port. It runs before any node is started.
func (d *cluster) checkPorts() error {
	if err := d.checkRange(d.opts.basePort); err != nil {
		return fmt.Errorf("%w (another 'lockstep dev' may be running; each dev cluster also uses peer ports starting "+
			"at --base-port + 100, and Vault API ports starting at --base-port + 200)", err)
	}
	if d.opts.kmip {
		if err := d.checkRange(d.opts.basePort + 300); err != nil {
			return err
		}
	}
	if err := d.checkRange(d.opts.basePort + 100); err != nil || !d.opts.vault {
		return err
	}
	err := d.checkRange(d.opts.basePort + 200)
	if err != nil && d.opts.vaultOptional {
		d.opts.vault = false
		d.vaultErr = err
		return nil
	}
	return err
}

// checkRange returns an error unless one port for each node is free, counting from first.
func (d *cluster) checkRange(first int) error {
	if last := first + d.opts.nodes - 1; last > 65535 {
		return fmt.Errorf("port %d is out of range; choose a lower --base-port", last)
	}
	for i := range d.opts.nodes {
		addr := fmt.Sprintf("127.0.0.1:%d", first+i)
		l, err := net.Listen("tcp", addr)
		if err != nil {
			return fmt.Errorf("%s is in use; stop the process that uses it or choose another --base-port", addr)
		}
		l.Close()
	}
	return nil
}

func (d *cluster) loadSecrets() error {
	raw, err := text.ReadText(filepath.Join(d.dir, "dev.json"), text.MaxFileBytes)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	var s secrets
	dec := json.NewDecoder(bytes.NewReader(raw))
	dec.DisallowUnknownFields()
	if err := dec.Decode(&s); err != nil || s.Threshold < 1 || len(s.Shares) < s.Threshold {
		return fmt.Errorf("%s holds no usable shares; choose another --data folder", filepath.Join(d.dir, "dev.json"))
	}
	d.secrets.Store(&s)
	return nil
}

// saveSecrets writes dev.json. It must run right after init, because init returns the secrets only once.
func (d *cluster) saveSecrets(s secrets) error {
	raw, err := json.MarshalIndent(s, "", "  ")
	if err != nil {
		return err
	}
	d.secrets.Store(&s)
	return outfile.Replace(filepath.Join(d.dir, "dev.json"), append(raw, '\n'), 0o600)
}

func (d *cluster) startAll() error {
	for i := range d.opts.nodes {
		if err := d.start(i); err != nil {
			return err
		}
	}
	return nil
}

// start starts node i. The child's standard input is a pipe that only this process holds open. When this process ends,
// for whatever reason, the pipe closes and the child exits.
func (d *cluster) start(i int) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	n := d.nodes[i]
	if n.cmd != nil {
		return fmt.Errorf("%s is running (process %d)", n.name, n.cmd.Process.Pid)
	}
	log, err := os.OpenFile(filepath.Join(n.dir, "server.log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	if n.logStart, err = log.Seek(0, io.SeekEnd); err != nil {
		return err
	}
	r, w, err := os.Pipe()
	if err != nil {
		return err
	}
	defer r.Close()
	cmd := exec.Command(d.executable, "server", "--config", n.configPath, "--exit-with-stdin")
	cmd.Stdin, cmd.Stdout, cmd.Stderr = r, log, log
	cmd.Env = nodeEnvironment()
	// Signals from the terminal must reach only this process, which then stops the children in an orderly way.
	platform.DetachChild(cmd)
	if err := d.spawner.start(cmd); err != nil {
		w.Close()
		return fmt.Errorf("starting %s: %w", n.name, err)
	}
	n.cmd, n.stdin, n.done, n.exitErr = cmd, w, make(chan struct{}), nil
	go d.reap(i, n, cmd, n.done)
	return nil
}

// inheritedEnvPrefixes lists the LOCKSTEP_* variables, by prefix, that the nodes inherit from this process. These are
// settings that can have the same value on every node.
var inheritedEnvPrefixes = []string{"LOCKSTEP_BACKUP_", "LOCKSTEP_LEAN_HTTP", "LOCKSTEP_LIMITS_", "LOCKSTEP_LOG_",
	"LOCKSTEP_RAFT_", "LOCKSTEP_KEY_STORE_", "LOCKSTEP_PROXY_"}

// nodeEnvironment returns the environment for a node. It copies this process's environment, but drops the LOCKSTEP_*
// variables that do not match inheritedEnvPrefixes. They would override the node's configuration file.
func nodeEnvironment() []string {
	return slices.DeleteFunc(os.Environ(), func(variable string) bool {
		return strings.HasPrefix(variable, "LOCKSTEP_") && !slices.ContainsFunc(inheritedEnvPrefixes,
			func(group string) bool { return strings.HasPrefix(variable, group) })
	})
}

func (d *cluster) reap(i int, n *node, cmd *exec.Cmd, done chan struct{}) {
	err := cmd.Wait()
	d.mu.Lock()
	n.stdin.Close()
	n.cmd, n.stdin = nil, nil
	stopping := d.stopping
	if !stopping {
		if err == nil {
			err = errors.New("exited")
		}
		n.exitErr = fmt.Errorf("%s (process %d) died: %w", n.name, cmd.Process.Pid, err)
	}
	d.mu.Unlock()
	close(done)
	if !stopping {
		d.printEvent("%s (process %d) exited: %v. Restart it with: %s", n.name, cmd.Process.Pid, err,
			d.restartCommand(i))
	}
}

func (d *cluster) restartCommand(i int) string { return d.userCommandLine(fmt.Sprint("restart ", i)) }

// userCommandLine returns the command line that the user must type to run a subcommand against this dev cluster.
func (d *cluster) userCommandLine(words string) string {
	line := selfCommand(d.executable) + " dev " + words
	if d.opts.basePort != defaultPort {
		line += fmt.Sprintf(" --base-port %d", d.opts.basePort)
	}
	return line
}

// printEvent queues a line for printEvents to print. It never blocks on the terminal.
func (d *cluster) printEvent(format string, args ...any) {
	select {
	case d.events <- fmt.Sprintf(format, args...):
	default:
	}
}

// firstExitError returns the error of the first node that exited unexpectedly, or nil.
func (d *cluster) firstExitError() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, n := range d.nodes {
		if n.exitErr != nil {
			return fmt.Errorf("%w; the end of its log:\n%s", n.exitErr,
				lastLines(filepath.Join(n.dir, "server.log"), n.logStart, 5))
		}
	}
	return nil
}

// lastLines returns up to n of the lines that follow an offset in a file.
func lastLines(path string, offset int64, n int) string {
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()

	const tailBytes = 64 << 10
	size, _ := f.Seek(0, io.SeekEnd)
	raw := make([]byte, tailBytes)
	read, _ := f.ReadAt(raw, max(offset, size-tailBytes))
	raw = raw[:read]
	lines := strings.Split(strings.TrimSpace(string(raw)), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}

// close stops the children and removes the temporary files.
func (d *cluster) close() error {
	d.mu.Lock()
	d.stopping = true
	var waits []chan struct{}
	for _, n := range d.nodes {
		if n.cmd != nil {
			n.stdin.Close() // Closing standard input asks the child to stop.
			waits = append(waits, n.done)
		}
	}
	d.mu.Unlock()
	grace := time.After(8 * time.Second)
	for _, done := range waits {
		select {
		case <-done:
		case <-grace:
			d.killAll()
			<-done
		}
	}
	d.spawner.close()
	var errs []error
	if d.wroteEnv.Load() { // If this cluster never wrote the env file, the file may belong to another dev cluster.
		if err := outfile.Remove(d.opts.envFile); err != nil && !errors.Is(err, os.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	if d.lock != nil {
		d.lock.Close()
	}
	if d.temporary {
		errs = append(errs, os.RemoveAll(d.dir))
	}
	return errors.Join(errs...)
}

func (d *cluster) killAll() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, n := range d.nodes {
		if n.cmd != nil {
			n.cmd.Process.Kill()
		}
	}
}

func (d *cluster) client(i int) *client.Client {
	cfg := client.Config{Addrs: []string{"http://" + d.apiAddr(i)},
		// A client is made for each poll, and must leave no connection behind.
		HTTP: &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}}
	if s := d.secrets.Load(); s != nil {
		cfg.AccessKeyID, cfg.SecretAccessKey = s.AccessKeyID, s.SecretAccessKey
	}
	c, err := client.New(cfg)
	if err != nil {
		panic("client of a loopback address: " + err.Error()) // This cannot happen, because the address is well-formed.
	}
	return c
}

// firstSealed returns the index of the first node that reports being sealed.
func (d *cluster) firstSealed(ctx context.Context) (int, bool) {
	for i := range d.opts.nodes {
		if h, err := d.client(i).Health(ctx); err == nil && h.Initialized && h.Sealed && !isLeftBehind(h) {
			return i, true
		}
	}
	return 0, false
}

func (d *cluster) allReady(ctx context.Context) bool {
	for i := range d.opts.nodes {
		if h, err := d.client(i).Health(ctx); err != nil || !h.CanServeCrypto && !isLeftBehind(h) {
			return false
		}
	}
	return true
}

// notReadyReasons returns the reason for each node that is not ready.
func (d *cluster) notReadyReasons() string {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	var parts []string
	for i := range d.opts.nodes {
		h, err := d.client(i).Health(ctx)
		switch {
		case err != nil:
			parts = append(parts, fmt.Sprintf("node-%d is not responding", i))
		case !h.CanServeCrypto:
			parts = append(parts, fmt.Sprintf("node-%d: %s", i, h.Reason))
		}
	}
	return strings.Join(parts, ", ")
}

// spawner starts child processes from one OS thread that lives as long as the cluster. On Linux, a child asks to be
// signaled when its parent dies. The kernel sends that signal when the thread that forked the child exits, even if
// the parent process lives on.
type spawner struct {
	requests chan func()
}

func newSpawner() *spawner {
	s := &spawner{requests: make(chan func())}
	go func() {
		runtime.LockOSThread()
		for f := range s.requests {
			f()
		}
	}()
	return s
}

func (s *spawner) start(cmd *exec.Cmd) error {
	result := make(chan error, 1)
	s.requests <- func() { result <- cmd.Start() }
	return <-result
}

func (s *spawner) close() { close(s.requests) }
