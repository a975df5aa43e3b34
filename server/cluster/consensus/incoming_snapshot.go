package consensus

import (
	"context"
	"io"
	"os"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// snapshotSilence is how long a follower waits for the next bytes of a snapshot. It outlasts the leader's wait for a
// late heartbeat.
const snapshotSilence = rpcTimeout * 3 / 2

// incomingSnapshot reads a snapshot from the leader, and counts its bytes.
type incomingSnapshot struct {
	from      io.Reader
	size      int64
	received  atomic.Int64
	onSilence func() // is called if a read takes longer than snapshotSilence
}

// Read implements io.Reader.
func (s *incomingSnapshot) Read(p []byte) (int, error) {
	defer time.AfterFunc(snapshotSilence, s.onSilence).Stop()
	n, err := s.from.Read(p)
	s.received.Add(int64(n))
	return n, err
}

// ReceivingSnapshot returns the progress of the snapshot that this node is being sent. The size is 0 if there is none.
func (n *Node) ReceivingSnapshot() (received, size int64) {
	if s := n.incomingSnapshot.Load(); s != nil {
		return s.received.Load(), s.size
	}
	return 0, 0
}

// watchSnapshot returns the request to give Raft in place of asked, which brings a snapshot of the given size. Its
// reader fails once the leader has sent nothing for snapshotSilence. Raft's main loop reads the snapshot without a
// deadline, and meanwhile neither votes nor follows another leader.
func (n *Node) watchSnapshot(asked raft.RPC, size int64) raft.RPC {
	in, out := io.Pipe()
	s := &incomingSnapshot{from: asked.Reader, size: size}
	end := func(err error) {
		n.incomingSnapshot.CompareAndSwap(s, nil)
		_ = out.CloseWithError(err)
	}
	s.onSilence = func() { end(os.ErrDeadlineExceeded) }
	n.incomingSnapshot.Store(s)
	response := make(chan raft.RPCResponse, 1)
	stop := context.AfterFunc(n.ctx, func() { end(n.ctx.Err()) })
	go func() {
		defer stop()
		_, err := io.Copy(out, s)
		end(err)
		// The transport reads its next request after the response, so the rest of the snapshot must be gone by then.
		_, _ = io.Copy(io.Discard, asked.Reader)
		select {
		case r := <-response:
			asked.RespChan <- r
		case <-n.ctx.Done():
			asked.Respond(nil, raft.ErrTransportShutdown)
		}
	}()
	return raft.RPC{Command: asked.Command, Reader: in, RespChan: response}
}
