package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"time"

	"github.com/lockstep-kms/lockstep/bench/lab"
)

// txnRetention is slightly longer than the time for which a node remembers a transaction that it has applied.
const txnRetention = 125 * time.Second

// measuredNode is the node under measurement.
type measuredNode struct {
	cluster *lab.Cluster
	index   int
	dataDir string // data directory of the whole cluster
}

// memoryUsage is a node's memory use, in bytes.
type memoryUsage struct {
	lab.Memory
	heap int64 // live heap after the last garbage collection
}

func (s measuredNode) path(name string) string {
	return filepath.Join(s.dataDir, fmt.Sprint("node-", s.index), name)
}

func (s measuredNode) memory() (r memoryUsage, err error) {
	if r.Memory, err = lab.MemoryOf(s.cluster.Nodes[s.index].PID); err != nil {
		return r, err
	}
	text, err := os.ReadFile(s.path("server.log"))
	if err == nil {
		r.heap, err = liveHeap(text)
	}
	return r, err
}

// largestFileSize returns the size of the largest Raft file that matches pattern, or 0 if no file matches.
func (s measuredNode) largestFileSize(pattern string) (size int64) {
	files, _ := filepath.Glob(s.path("data/raft/" + pattern))
	for _, file := range files {
		if info, err := os.Stat(file); err == nil {
			size = max(size, info.Size())
		}
	}
	return size
}

// gcTraceLine matches a gctrace line. Of its three heap sizes (start, end and live), it captures the live size.
var gcTraceLine = regexp.MustCompile(`(?m)^gc \d+ @.* \d+->\d+->(\d+) MB`)

// liveHeap returns the live heap size from the last garbage collection in a node's log.
func liveHeap(log []byte) (int64, error) {
	found := gcTraceLine.FindAllSubmatch(log, -1)
	if len(found) == 0 {
		return 0, errors.New("the node's log tells no garbage collection")
	}
	mb, err := strconv.ParseInt(string(bytes.TrimSpace(found[len(found)-1][1])), 10, 64)
	return mb << 20, err
}

// txnsExpiredPerCommand is the maximum number of old transactions that a node forgets each time it applies a write.
const txnsExpiredPerCommand = 4096

// expireTxns makes the nodes forget the transactions that created the keys. It waits until those transactions are old
// enough. It then makes a series of writes, because a node forgets only a limited number of transactions with each
// write.
func (s measuredNode) expireTxns(ctx context.Context, keys int, created time.Time) error {
	if err := lab.Pause(ctx, txnRetention-time.Since(created)); err != nil {
		return err
	}
	for range keys/txnsExpiredPerCommand + 4 {
		if _, err := s.cluster.CreateKey(ctx, s.cluster.Nodes[s.index]); err != nil {
			return err
		}
	}
	return nil
}

// updateKeyRepeatedly creates a key and updates it n times in sequence.
func (s measuredNode) updateKeyRepeatedly(ctx context.Context, n int) error {
	through := s.cluster.Nodes[s.index]
	key, err := s.cluster.CreateKey(ctx, through)
	for i := 0; i < n && err == nil; i++ {
		err = s.cluster.Call(ctx, http.MethodPost, through.URL+"/v1/keys/"+key+"/update-key-description", fmt.Sprintf(`{"description":"%d"}`, i), new(struct{}))
	}
	return err
}

// measureRestarts kills and restarts the node, and prints the timings. n is the number of restarts.
func (s measuredNode) measureRestarts(ctx context.Context, n int) error {
	var answering, serving, busy []time.Duration
	for range n {
		if err := s.cluster.AwaitReady(ctx); err != nil {
			return err
		}
		if err := s.cluster.Kill(s.index); err != nil {
			return err
		}
		if err := s.waitForExit(ctx); err != nil {
			return err
		}
		start := time.Now()
		up := make(chan time.Duration, 1)
		go func(address string) {
			for !acceptsConnections(address) && lab.Pause(ctx, 2*time.Millisecond) == nil {
			}
			up <- time.Since(start)
		}(s.cluster.Nodes[s.index].Address())
		if err := s.cluster.Restart(ctx, s.index); err != nil {
			return err
		}
		serving, answering = append(serving, time.Since(start)), append(answering, <-up)
		cpu, err := lab.CPUTime(s.cluster.Nodes[s.index].PID)
		if err != nil {
			return err
		}
		busy = append(busy, cpu)
	}
	fmt.Printf("  start to open door    %v\n  start to serving      %v\n", lab.Summarize(answering), lab.Summarize(serving))
	fmt.Printf("  CPU until then        %v\n", lab.Summarize(busy))
	return nil
}

// waitForExit waits until the killed node's port is free and 'lockstep dev' has noticed the exit.
func (s measuredNode) waitForExit(ctx context.Context) error {
	for acceptsConnections(s.cluster.Nodes[s.index].Address()) {
		if err := lab.Pause(ctx, 10*time.Millisecond); err != nil {
			return err
		}
	}
	return lab.Pause(ctx, 200*time.Millisecond)
}

func acceptsConnections(address string) bool {
	conn, err := net.DialTimeout("tcp", address, time.Second)
	if err != nil {
		return false
	}
	conn.Close()
	return true
}
