package consensus

import (
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// pipeline wraps a Raft pipeline and forwards its responses until one of them makes Raft stop reading. It then closes
// the wrapped pipeline, so that further sends fail instead of blocking.
//
// Raft v1.7.3 and v1.8.0 stop reading from a pipeline when a follower rejects an entry or reports a later term, but
// keep sending into it. With two calls in flight, the sender blocks forever. The follower then gets heartbeats but no
// more entries, and Raft cannot shut down.
type pipeline struct {
	raft.AppendPipeline
	responses chan raft.AppendFuture
	closed    chan struct{}
	end       func()

	accepted atomic.Uint64 // number of requests that the follower accepted
}

func newPipeline(p raft.AppendPipeline) *pipeline {
	closed := make(chan struct{})
	w := &pipeline{AppendPipeline: p, responses: make(chan raft.AppendFuture), closed: closed,
		end: sync.OnceFunc(func() { close(closed) })}
	go w.run()
	return w
}

func (p *pipeline) run() {
	for {
		select {
		case f := <-p.AppendPipeline.Consumer():
			select {
			case p.responses <- f:
			case <-p.closed:
				return
			}
			if a := f.Response(); !a.Success || a.Term > f.Request().Term {
				p.AppendPipeline.Close()
				return
			}
			p.accepted.Add(1)
		case <-p.closed:
			return
		}
	}
}

// AppendEntries implements raft.AppendPipeline.
func (p *pipeline) AppendEntries(q *raft.AppendEntriesRequest, a *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	capCommitIndex(q)
	return p.AppendPipeline.AppendEntries(q, a)
}

// Consumer implements raft.AppendPipeline.
func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.responses }

// Close implements raft.AppendPipeline.
func (p *pipeline) Close() error {
	p.end()
	return p.AppendPipeline.Close()
}
