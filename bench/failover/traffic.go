package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/bench/lab"
)

const (
	requestTimeout = 10 * time.Second
	retryAfter     = 10 * time.Millisecond // pause between two write attempts
	writeTimeout   = 30 * time.Second      // time allowed for writes to work again
)

// cryptoLoad is the encrypt and decrypt traffic on the two nodes that survive the kill of the leader.
type cryptoLoad struct {
	stopping atomic.Bool
	wg       sync.WaitGroup

	mu       sync.Mutex
	counters round // guarded by mu; only operations, failed, firstError and slowest are used
}

// startCrypto creates a key. It then opens connections to every surviving node, which encrypt and decrypt with the
// key until the load is stopped.
func startCrypto(ctx context.Context, c *lab.Cluster, survivors []lab.Node, connections int) (*cryptoLoad, error) {
	key, err := c.CreateKey(ctx, survivors[0])
	if err != nil {
		return nil, err
	}
	load := &cryptoLoad{}
	for _, node := range survivors {
		_, encrypt, err := lab.NewRequest(node.URL+"/v1/keys/"+key+"/encrypt", `{"plaintext":"aGVsbG8="}`, c.Root().Header())
		if err != nil {
			return nil, err
		}
		for range connections {
			load.wg.Go(func() {
				if err := load.run(node, encrypt, c.Root()); err != nil {
					load.count(0, err)
				}
			})
		}
	}
	return load, nil
}

// run alternates between encrypting and decrypting until the load is stopped or the connection breaks.
func (l *cryptoLoad) run(node lab.Node, encrypt lab.Request, root lab.Credential) error {
	conn, err := lab.Dial(node.Address())
	if err != nil {
		return err
	}
	defer conn.Close()
	for !l.stopping.Load() {
		body, err := l.do(conn, encrypt)
		if err != nil {
			return err
		}
		if body == nil {
			continue
		}
		var encrypted struct {
			Ciphertext string `json:"ciphertext"`
		}
		if err := json.Unmarshal(body, &encrypted); err != nil {
			return err
		}
		_, decrypt, err := lab.NewRequest(node.URL+"/v1/decrypt", `{"ciphertext":"`+encrypted.Ciphertext+`"}`, root.Header())
		if err != nil {
			return err
		}
		if _, err := l.do(conn, decrypt); err != nil {
			return err
		}
	}
	return nil
}

// do performs one operation and counts it. body is nil if the operation was refused.
func (l *cryptoLoad) do(conn *lab.Conn, r lab.Request) (body []byte, err error) {
	start := time.Now()
	status, body, err := conn.Do(r, requestTimeout)
	if err != nil {
		return nil, err
	}
	if status != http.StatusOK {
		l.count(time.Since(start), fmt.Errorf("%d: %s", status, body))
		return nil, nil
	}
	l.count(time.Since(start), nil)
	return body, nil
}

func (l *cryptoLoad) count(took time.Duration, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.counters.operations++
	l.counters.slowest = max(l.counters.slowest, took)
	if err != nil {
		if l.counters.failed++; l.counters.firstError == "" {
			l.counters.firstError = err.Error()
		}
	}
}

// stop ends the load and copies its counters into r.
func (l *cryptoLoad) stop(r *round) {
	l.stopping.Store(true)
	l.wg.Wait()
	r.operations, r.failed, r.firstError, r.slowest = l.counters.operations, l.counters.failed, l.counters.firstError,
		l.counters.slowest
}

// awaitWrites tries to create a key on every surviving node until each node has succeeded. It records in r how long
// that took.
func (r *round) awaitWrites(ctx context.Context, c *lab.Cluster, survivors []lab.Node) error {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	killed := time.Now()
	var refused atomic.Int64
	took, errs := make([]time.Duration, len(survivors)), make([]error, len(survivors))
	var wg sync.WaitGroup
	for i, node := range survivors {
		wg.Go(func() {
			for {
				_, err := c.CreateKey(ctx, node)
				if err == nil {
					took[i] = time.Since(killed)
					return
				}
				refused.Add(1)
				if lab.Pause(ctx, retryAfter) != nil {
					errs[i] = err
					return
				}
			}
		})
	}
	wg.Wait()
	for _, err := range errs {
		if err != nil {
			return fmt.Errorf("no write in %v: %w", writeTimeout, err)
		}
	}
	r.firstWrite, r.writesOnBoth, r.refusedWrites = took[0], took[0], int(refused.Load())
	for _, t := range took {
		r.firstWrite, r.writesOnBoth = min(r.firstWrite, t), max(r.writesOnBoth, t)
	}
	return nil
}
