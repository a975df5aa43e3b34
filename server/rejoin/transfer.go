package rejoin

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/server/offline"
	"github.com/lockstep-kms/lockstep/transport"
)

// A state travels in the format of a backup. Neither side holds more than a part of that backup.

const (
	partSize      = 128 << 10 // A part takes about a second on the slowest link that sites may have.
	maxStateBytes = 4 << 30
	maxCursors    = 4 // concurrent readers; further ones make the node write the state again up to their offset
)

// cursor is a backup that is being written, and waits for the request of its next part.
type cursor struct {
	next   readRequest
	backup *io.PipeReader
	expiry *time.Timer // closes backup, which frees the state
}

// cursors holds the transfers that wait for their next request.
type cursors struct {
	mu      sync.Mutex
	waiting []*cursor // oldest first; guarded by mu
}

// take removes the cursor for a request, and returns its backup or nil.
func (c *cursors) take(q readRequest) *io.PipeReader {
	c.mu.Lock()
	defer c.mu.Unlock()

	i := slices.IndexFunc(c.waiting, func(one *cursor) bool { return one.next == q })
	if i < 0 {
		return nil
	}
	found := c.waiting[i]
	c.waiting = slices.Delete(c.waiting, i, i+1)
	if !found.expiry.Stop() {
		return nil
	}
	return found.backup
}

func (c *cursors) keep(next readRequest, backup *io.PipeReader) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.waiting = append(c.waiting, &cursor{next, backup, time.AfterFunc(callTimeout, func() { backup.Close() })})
	c.trim(maxCursors)
}

// trim ends the oldest transfers. The caller holds mu.
func (c *cursors) trim(most int) {
	for len(c.waiting) > most {
		c.waiting[0].expiry.Stop()
		c.waiting[0].backup.Close()
		c.waiting = c.waiting[1:]
	}
}

// Close ends the transfers that their readers have left.
func (n *Node) Close() error {
	n.sending.mu.Lock()
	defer n.sending.mu.Unlock()
	n.sending.trim(0)
	return nil
}

// serveRead returns the part at an offset. The last part is shorter than partSize. A state always gives the same bytes,
// so a repeated request only costs time.
func (n *Node) serveRead(ctx context.Context, p transport.Peer, q readRequest) (_ []byte, err error) {
	backup := n.sending.take(q)
	if backup == nil {
		if backup, err = n.writeFormer(ctx, q); err != nil {
			return nil, err
		}
		n.Record("FormerStateRead", p.Name, n.Dir.AsidePath(q.ID))
	}

	part := make([]byte, partSize)
	size, err := io.ReadFull(backup, part)
	switch {
	case err == nil:
		n.sending.keep(readRequest{ID: q.ID, Offset: q.Offset + partSize}, backup)
	case !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF):
		return nil, err
	}
	return part[:size], nil
}

// writeFormer begins a backup of a former state, and skips to the requested offset.
func (n *Node) writeFormer(ctx context.Context, q readRequest) (*io.PipeReader, error) {
	v, err := n.formerView(ctx, q.ID)
	if err != nil {
		return nil, err
	}

	backup, w := io.Pipe()
	go func() { w.CloseWithError(offline.WriteUnsigned(w, v, q.ID)) }()
	if _, err = io.CopyN(io.Discard, backup, int64(q.Offset)); q.Offset < 0 || errors.Is(err, io.EOF) {
		err = rpc.Errorf(rpc.KindInvalid, "the requested offset is outside the node's saved data")
	}
	if err != nil {
		backup.Close()
		return nil, err
	}
	return backup, nil
}

func (n *Node) formerView(ctx context.Context, id string) (*fsm.View, error) {
	if v, _, err := n.Cluster.LeftBehindState(ctx); err != nil || (v != nil && id == n.Dir.NodeID()) {
		return v, err
	}
	states, _ := keptIn(n.Dir)
	i := slices.IndexFunc(states, func(k kept) bool { return k.aside.NodeID == id })
	if i < 0 {
		return nil, rpc.Errorf(rpc.KindNotFound, "the node has no saved data with this ID")
	}
	return n.readKept(states[i])
}

// download reads a former state from a node, one part at a time.
type download struct {
	nextPart func() ([]byte, error)
	part     []byte
	err      error // returned once part is used up
}

// fetch returns a former state of the named node as a backup. It has already received the first part.
func (n *Node) fetch(ctx context.Context, name, id string) (*download, error) {
	q := readRequest{ID: id}
	d := &download{nextPart: func() ([]byte, error) {
		if int64(q.Offset) >= maxStateBytes {
			return nil, rpc.Errorf(rpc.KindRefused, "the node's state is larger than 4 GiB")
		}
		part, err := callPatiently(ctx, n, name, methodRead, q, n.serveRead)
		q.Offset += len(part)
		if err == nil && len(part) < partSize {
			err = io.EOF
		}
		return part, err
	}}

	d.part, d.err = d.nextPart()
	return d, d.failure()
}

// Read implements io.Reader.
func (d *download) Read(p []byte) (int, error) {
	for len(d.part) == 0 {
		if d.err != nil {
			return 0, d.err
		}
		d.part, d.err = d.nextPart()
	}

	size := copy(p, d.part)
	d.part = d.part[size:]
	return size, nil
}

// failure returns the error of the call that has failed, or nil.
func (d *download) failure() error {
	if d.err == io.EOF {
		return nil
	}
	return d.err
}
