//go:build long

package integration

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
)

// moment is the time at which the nodes are killed, relative to one request of a command.
type moment string

const (
	beforeIt moment = "before" // the request has not reached a node: the old state must hold
	duringIt moment = "during" // the nodes have begun to write to their logs: either state may hold
	afterIt  moment = "after"  // the leader has responded: the new state must hold
)

// tripwire is a proxy between a command and the leader. It forwards requests one at a time, and triggers the kill at
// the chosen moment.
type tripwire struct {
	leader  *testcluster.Node
	logs    []string // the files of the Raft logs
	path    string   // path suffix of the write request to wait for; "" means the first write
	at      moment
	trip    func()
	tripped context.Context

	mu     sync.Mutex
	answer []byte // guarded by mu; the leader's response to the write, if it succeeded
}

func (w *tripwire) ServeHTTP(to http.ResponseWriter, q *http.Request) {
	w.mu.Lock()
	defer w.mu.Unlock()
	awaited := q.Method != http.MethodGet && strings.HasSuffix(q.URL.Path, w.path)
	if awaited && w.at == beforeIt {
		w.trip()
	}
	if w.tripped.Err() != nil {
		to.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	if awaited && w.at == duringIt {
		w.watchLogs()
	}
	answer := httptest.NewRecorder()
	proxy := httputil.ReverseProxy{ // without X-Forwarded-For, so that the caller counts as local
		Rewrite:      func(r *httputil.ProxyRequest) { r.SetURL(&url.URL{Scheme: "http", Host: w.leader.Config.APIListen}) },
		ErrorHandler: func(to http.ResponseWriter, _ *http.Request, _ error) { to.WriteHeader(http.StatusServiceUnavailable) },
	}
	proxy.ServeHTTP(answer, q)
	if awaited && answer.Code < http.StatusMultipleChoices {
		w.answer = answer.Body.Bytes()
		w.trip()
	}
	maps.Copy(to.Header(), answer.Header())
	to.WriteHeader(answer.Code)
	_, _ = to.Write(answer.Body.Bytes()) // The command may have been killed.
}

// watchLogs triggers the kill in the background as soon as every node has begun another write to its log.
func (w *tripwire) watchLogs() {
	since := map[string]time.Time{}
	for _, file := range w.logs {
		since[file] = modified(file)
	}
	go func() {
		tick := time.NewTicker(100 * time.Microsecond)
		defer tick.Stop()
		for file, then := range since {
			for w.tripped.Err() == nil && modified(file).Equal(then) {
				<-tick.C
			}
		}
		w.trip()
	}()
}

func modified(file string) time.Time {
	info, err := os.Stat(file)
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}

// powerCuts is a cluster whose nodes are all killed repeatedly in the middle of commands.
type powerCuts struct {
	*rekeying
	steps  map[string]bool
	kills  int
	answer []byte // the leader's response before the last kill, if any
}

func newPowerCuts(t *testing.T, r *rekeying) *powerCuts {
	r.retry("lockstep operator level take") // On a busy machine, init may not have waited for the format level.
	p := &powerCuts{rekeying: r, steps: map[string]bool{}}
	t.Cleanup(func() { t.Logf("steps: %d, kills of all nodes: %d", len(p.steps), p.kills) })
	return p
}

// interrupt runs a command line, kills all nodes and the command at the given moment of its request to path, and
// restarts the nodes. The test fails if the command never gets that far.
func (p *powerCuts) interrupt(at moment, step, line, path string) {
	p.t.Helper()
	w := &tripwire{path: path, at: at, leader: p.c.Leader()}
	for _, n := range p.c.Nodes {
		file := filepath.Join(n.DataDir(), "raft", "raft.db")
		_, err := os.Stat(file)
		check(p.t, err)
		w.logs = append(w.logs, file)
	}
	w.tripped, w.trip = context.WithCancel(p.t.Context())
	proxy := httptest.NewServer(w)
	defer proxy.Close()
	var failure error // the first error, because the last may only be a timeout
	p.c.Eventually(2*time.Minute, "the moment "+string(at)+" "+step, func(ctx context.Context) error {
		cmd := exec.CommandContext(ctx, testcluster.Binary(p.t), strings.Fields(line)[1:]...)
		cmd.Env = append(environment(p.c), "LOCKSTEP_ADDR="+proxy.URL)
		var said bytes.Buffer
		cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(strings.Join(p.c.Shares, "\n")), &said, &said
		ended := make(chan error, 1)
		go func() { ended <- cmd.Run() }()
		select {
		case <-w.tripped.Done():
		case err := <-ended:
			if w.tripped.Err() == nil {
				failure = cmp.Or(failure, notYet("%s: %v: %s", line, err, &said))
				return failure
			}
		}
		p.c.Kill()
		return nil
	})
	proxy.Close() // waits for its requests, so that none reaches a restarted node
	p.steps[step], p.answer = true, w.answer
	p.kills++
	p.t.Logf("killed %s %s", at, step)
	for _, n := range p.c.Nodes {
		n.Start()
	}
}

// persistentStep is a step of a ceremony that changes the cluster's stored state.
type persistentStep struct {
	name    string
	command func() (line, path string)
	applied func() bool // checks that the restarted cluster works, and reports whether it has the new state
	reset   func()      // makes the step possible again after it was applied
}

// walk kills the cluster before, during and after a step, and leaves it in the new state.
func (p *powerCuts) walk(s persistentStep) {
	p.t.Helper()
	for _, at := range []moment{beforeIt, duringIt, afterIt} {
		line, path := s.command()
		p.interrupt(at, s.name, line, path)
		applied := s.applied()
		p.t.Logf("  applied: %v", applied)
		switch {
		case applied && at == beforeIt:
			p.t.Fatalf("%s was applied without a request", s.name)
		case !applied && (at == afterIt || p.answer != nil):
			p.t.Fatalf("%s was acknowledged and then lost", s.name)
		case applied && at == duringIt && s.reset != nil:
			s.reset()
		}
	}
}

// fixed returns a command function that always returns the same line and path.
func fixed(line, path string) func() (string, string) {
	return func() (string, string) { return line, path }
}

// reopen unseals the nodes and checks that each decrypts an old ciphertext and uses a new key, so none is behind.
func (p *powerCuts) reopen() {
	p.t.Helper()
	p.c.Eventually(2*time.Minute, "every node works", func(ctx context.Context) error {
		for _, n := range p.c.Nodes {
			n.Unseal() // Unseal on every try, because an interrupted restore may commit only now and seal the nodes.
		}
		made, err := p.c.Client().CreateKey(ctx, &kms.CreateKeyRequest{})
		if err != nil {
			return err
		}
		for _, n := range p.c.Nodes {
			if d, err := n.Client().Decrypt(ctx, &kms.DecryptRequest{CiphertextBlob: p.ciphertext}); err != nil || string(d.Plaintext) != "before" {
				return notYet("%s does not decrypt: %v", n.Name, err)
			}
			if err := roundTrip(ctx, made.Key.KeyID, n.Client(), n.Client()); err != nil {
				return err
			}
		}
		return nil
	})
}

// agreed calls ask for every node until all nodes give the same result.
func (p *powerCuts) agreed(whether string, ask func(context.Context, *testcluster.Node) (bool, error)) (answer bool) {
	p.t.Helper()
	p.c.Eventually(time.Minute, "all nodes agree whether "+whether, func(ctx context.Context) error {
		for i, n := range p.c.Nodes {
			its, err := ask(ctx, n)
			if err != nil || i > 0 && its != answer {
				return notYet("%s says %v, %v", n.Name, its, err)
			}
			answer = its
		}
		return nil
	})
	return answer
}

// refusedWith reports whether err has the code, and returns any other error.
func refusedWith(code kms.Code, err error) (bool, error) {
	if kms.CodeOf(err) == code {
		return true, nil
	}
	return false, err
}

// retry runs a command line, with the shares on its standard input, until it succeeds.
func (r *rekeying) retry(line string) (said string) {
	r.t.Helper()
	r.c.Eventually(2*time.Minute, line, func(context.Context) (err error) {
		if said, err = r.run(line, r.c.Shares); err != nil {
			return notYet("%v: %s", err, said)
		}
		return nil
	})
	return said
}
