package main

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/bench/lab"
	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
	"github.com/lockstep-kms/lockstep/kms"
)

const allLanguages = "model,eager,go,python,javascript"

// callers are the clients of a storm.
type callers struct {
	call  func(client int) (succeeded bool)
	close func()
}

func (b *bench) startCallers(ctx context.Context, t *stormTarget) (callers, error) {
	if b.storm.language == "go" {
		return b.startGoClients(ctx, t)
	}
	if !b.storm.isModelled() {
		return b.startInterpreter(ctx, t)
	}

	conf := b.cert.Client.Clone()
	conf.CurvePreferences = []tls.CurveID{tls.X25519} // as with OpenSSL 3.0
	clients := make([]model, b.storm.clients)
	for i := range clients {
		for _, address := range t.urls {
			u := &url.URL{Host: strings.TrimPrefix(address, "https://"), Path: t.path}
			request := lab.FormatRequest(http.MethodPost, u, `{"plaintext":"`+encodedValue+`"}`, t.header+t.token)
			clients[i] = append(clients[i], &modelNode{host: u.Host, tls: conf, request: request,
				isEager: b.storm.language == "eager", dialing: make(chan struct{}, 1)})
		}
		if b.storm.spread {
			rand.Shuffle(len(t.urls), func(x, y int) { clients[i][x], clients[i][y] = clients[i][y], clients[i][x] })
		}
	}

	return callers{func(i int) bool { return clients[i].call() }, func() {
		for _, n := range slices.Concat(clients...) {
			closeAll(n.idle)
		}
	}}, nil
}

// model retries as the Python client does, but is cheap enough for thousands of threads.
type model []*modelNode

func (m model) call() bool {
	began := time.Now()
	readyAt := map[*modelNode]time.Time{}
	for pause := 100 * time.Millisecond; ; pause = min(2*pause, 500*time.Millisecond) {
		untried := slices.DeleteFunc(slices.Clone(m), func(n *modelNode) bool { return time.Until(readyAt[n]) > 0 })
		for len(untried) > 0 {
			n := slices.MinFunc(untried, func(a, b *modelNode) int { return cmp.Compare(a.rank.Load(), b.rank.Load()) })
			untried = slices.DeleteFunc(untried, func(other *modelNode) bool { return other == n })
			status := n.attempt()
			if status == http.StatusOK {
				return true
			}
			if status != 0 {
				readyAt[n] = time.Now().Add(time.Second) // the usual Retry-After
			}
		}

		wait := pause + rand.N(pause)
		if time.Since(began)+wait >= 10*time.Second {
			return false
		}
		time.Sleep(wait)
	}
}

type modelNode struct {
	host    string
	tls     *tls.Config
	request lab.Request
	isEager bool         // Every thread may start a handshake with a silent node, as in release 8 and in other clients.
	rank    atomic.Int64 // the time of the last failure, which is later by an hour if there was no response

	struggles    atomic.Bool
	dialing      chan struct{} // a lock
	dialFailures atomic.Int64

	mu   sync.Mutex
	idle []*lab.Conn // guarded by mu
}

// attempt returns the status of the response, or 0.
func (n *modelNode) attempt() (status int) {
	conn, err := n.connect()
	if err == nil {
		status, _, err = conn.Do(n.request, 2*time.Second)
	}

	n.mu.Lock()
	defer n.mu.Unlock()
	if conn != nil {
		n.idle = append(n.idle, conn)
	}
	if err != nil && (conn != nil || n.isEager) {
		closeAll(n.idle)
		n.idle = nil
	}

	if err != nil {
		n.rank.Store(time.Now().Add(time.Hour).UnixNano())
	} else if status != http.StatusOK {
		n.rank.Store(time.Now().UnixNano())
	}
	return status
}

func (n *modelNode) takeIdle() (conn *lab.Conn) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if last := len(n.idle) - 1; last >= 0 {
		conn = n.idle[last]
		n.idle = n.idle[:last]
	}
	return conn
}

func (n *modelNode) connect() (*lab.Conn, error) {
	if conn := n.takeIdle(); conn != nil {
		return conn, nil
	}
	if n.isEager || !n.struggles.Load() {
		return n.dial()
	}

	failures := n.dialFailures.Load()
	select {
	case n.dialing <- struct{}{}:
	case <-time.After(time.Second):
		return nil, os.ErrDeadlineExceeded
	}
	release := sync.OnceFunc(func() { <-n.dialing })
	defer release()

	if conn := n.takeIdle(); conn != nil {
		return conn, nil
	}
	if n.dialFailures.Load() != failures {
		return nil, os.ErrDeadlineExceeded
	}
	if !n.struggles.Load() {
		release()
	}
	return n.dial()
}

func (n *modelNode) dial() (*lab.Conn, error) {
	began := time.Now()
	conn, err := lab.DialWithin(time.Second, n.host, n.tls)
	if err != nil {
		n.dialFailures.Add(1)
		n.struggles.Store(true)
	} else if time.Since(began) < time.Second/2 {
		n.struggles.Store(false)
	}
	return conn, err
}

// startGoClients leaves the clients' connections to their idle timeout, so it suits one trigger at a time.
func (b *bench) startGoClients(ctx context.Context, t *stormTarget) (_ callers, err error) {
	config := client.Config{Addrs: t.urls, TLS: b.cert.Client, SessionToken: t.token}
	if b.storm.spread {
		config.Spread = client.SpreadAll
	}
	clients := make([]*client.Client, b.storm.clients)
	for i := 0; i < len(clients) && err == nil; i++ {
		clients[i], err = client.New(config)
	}

	request := &kms.EncryptRequest{KeyID: t.cluster.keyID(0), Plaintext: []byte(secretValue)}
	return callers{func(i int) bool {
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		_, err := clients[i].Encrypt(ctx, request)
		return err == nil
	}, func() {}}, err
}

// startInterpreter runs real clients in one process. It reads lines "ID CLIENT", and writes "ID SUCCEEDED".
func (b *bench) startInterpreter(ctx context.Context, t *stormTarget) (callers, error) {
	ca := filepath.Join(b.dir, "ca.pem")
	root, err := launch.Root()
	if err = cmp.Or(err, os.WriteFile(ca, []byte(b.cert.CA), 0o600)); err != nil {
		return callers{}, err
	}

	args := []string{"python3", "storm.py"}
	if b.storm.language == "javascript" {
		args = []string{"node", "storm.mjs"}
	}
	cmd := exec.CommandContext(ctx, args[0], args[1], strconv.Itoa(b.storm.clients), t.cluster.keyID(0))
	cmd.Dir = filepath.Join(root, "bench", "fleet", "testdata")
	cmd.Stderr = os.Stderr
	cmd.Env = append(launch.Environ(), "PYTHONPATH=../../../sdk/python", "PYTHONDONTWRITEBYTECODE=1",
		"LOCKSTEP_ADDR="+strings.Join(t.urls, ","), "LOCKSTEP_CACERT="+ca, "LOCKSTEP_SESSION_TOKEN="+t.token)
	if b.storm.spread {
		cmd.Env = append(cmd.Env, "LOCKSTEP_SPREAD=all")
	}
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := cmp.Or(inErr, outErr, cmd.Start()); err != nil {
		return callers{}, err
	}

	lines := bufio.NewScanner(out)
	if !lines.Scan() { // The first line says that the clients exist.
		return callers{}, fmt.Errorf("%s has ended: %w", args[1], cmd.Wait())
	}
	var pending sync.Map // chan bool by ID
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for lines.Scan() {
			id, succeeded, _ := strings.Cut(lines.Text(), " ")
			if result, ok := pending.LoadAndDelete(id); ok {
				result.(chan bool) <- succeeded == "1"
			}
		}
	}()

	var ids atomic.Int64
	call := func(client int) bool {
		id, result := strconv.FormatInt(ids.Add(1), 10), make(chan bool, 1)
		pending.Store(id, result)
		fmt.Fprintln(in, id, client)
		select {
		case succeeded := <-result:
			return succeeded
		case <-ended:
			return false
		}
	}
	return callers{call, func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}}, nil
}
