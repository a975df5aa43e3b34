package lean

import (
	"iter"
	"sync"
	"time"
)

// These bound what a burst of requests leaves behind, and for how long. A busy node replaces the few workers that it
// needs once in each maxIdleTime, which is cheaper than tracking their use.
const (
	maxIdleWorkers = 256
	maxIdleTime    = time.Second
)

// workers runs handshakes and requests on shared stacks. On a connection's own goroutine, they would grow its stack to
// several times what waiting needs. The garbage collector would then shrink each idle stack, and the next request would
// grow it again.
type workers struct {
	mu     sync.Mutex
	idle   []*worker   // guarded by mu; the last one was used most recently
	expiry *time.Timer // guarded by mu; calls endIdle, and is nil if no call is due
	closed bool        // guarded by mu
}

// worker is a coroutine. Unlike a send to another goroutine, switching to it wakes no thread.
type worker struct {
	job    func() bool
	resume func() (result, ok bool)
	stop   func()
}

// run calls job and returns its result. The number of concurrent jobs has no limit.
func (p *workers) run(job func() bool) bool {
	w := p.take()
	w.job = job
	result, _ := w.resume()
	w.job = nil
	if !p.keep(w) {
		w.stop()
	}
	return result
}

func (p *workers) take() *worker {
	p.mu.Lock()
	defer p.mu.Unlock()
	if last := len(p.idle) - 1; last >= 0 {
		w := p.idle[last]
		p.idle = p.idle[:last]
		return w
	}
	w := new(worker)
	w.resume, w.stop = iter.Pull(func(yield func(bool) bool) {
		for more := true; more; {
			more = yield(w.job())
		}
	})
	return w
}

func (p *workers) keep(w *worker) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || len(p.idle) == maxIdleWorkers {
		return false
	}
	p.idle = append(p.idle, w)
	if p.expiry == nil {
		p.expiry = time.AfterFunc(maxIdleTime, p.endIdle)
	}
	return true
}

// close ends the idle workers, and the others once their jobs are done.
func (p *workers) close() {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	p.endIdle()
}

func (p *workers) endIdle() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, w := range p.idle {
		w.stop()
	}
	if p.expiry != nil {
		p.expiry.Stop()
	}
	p.idle, p.expiry = nil, nil
}
