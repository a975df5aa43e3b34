package keystore

import (
	"maps"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

// hangingAfter is the number of time-outs in a row after which a key store gets one call at a time, until a call ends
// in any other way. A proxy that hangs then ties up a single request.
const hangingAfter = 3

// store is what this node remembers about one key store. Client.mu guards it.
type store struct {
	calls    int // in progress
	timeouts int // in a row
	status   Status
}

// Status is the result of this node's last health check of a key store.
type Status struct {
	Checked, Healthy bool
	Managers         Managers
	CertificateEnd   time.Time // zero until a TLS handshake has succeeded
}

// Managers counts the key managers behind a proxy by their health.
type Managers struct{ Active, Degraded, Unavailable int }

// storeOf needs c.mu. Settings that are only being tried leave nothing behind.
func (c *Client) storeOf(id string) *store {
	s := c.stores[id]
	if s == nil {
		s = &store{}
		if id != "" {
			c.stores[id] = s
		}
	}
	return s
}

// enter admits a call. Health checks pass the key store's own limits, so that a store can be repaired under load.
func (c *Client) enter(record *kms.KeyStore, operation string) (leave func(Fault), _ *Error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s, account, most := c.storeOf(record.ID), record.Scope.Account, c.config.MaxCalls
	share := most / 4
	if c.calls >= most-most/4 { // The last quarter is kept for stores with few calls, which slow ones must not starve.
		share = most / 64
	}
	switch {
	case operation != opHealth && s.timeouts >= hangingAfter && s.calls > 0:
		return nil, failed(Suspended, "did not respond to recent requests in time. Try again later")
	case operation != opHealth && s.calls >= max(1, share), c.accounts[account] >= max(1, most/2), c.calls >= most:
		return nil, errBusy()
	}
	s.calls++
	c.accounts[account]++
	c.calls++
	return func(f Fault) {
		c.mu.Lock()
		defer c.mu.Unlock()
		s.calls--
		c.accounts[account]--
		c.calls--
		if s.timeouts++; f != TimedOut {
			s.timeouts = 0
		}
	}, nil
}

// CallsPerStore returns how many calls a key store usually has room for beside a health check.
func (c *Client) CallsPerStore() int { return max(1, c.config.MaxCalls/4-1) }

func errBusy() *Error {
	return failed(Busy, "was not contacted, because this node has too many pending requests. Try again later")
}

// ErrBusy returns the error for a caller whose call the node has no room for.
func ErrBusy() error { return Explain(errBusy(), kms.CodeThrottled) }

func (c *Client) note(record *kms.KeyStore, change func(*Status)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change(&c.storeOf(record.ID).status)
}

// Status returns what the last health check of a key store found.
func (c *Client) Status(id string) Status {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.stores[id]; s != nil {
		return s.status
	}
	return Status{}
}

// KeepOnly forgets the idle key stores whose ids are not in the set.
func (c *Client) KeepOnly(ids map[string]bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.stores, func(id string, s *store) bool { return !ids[id] && s.calls == 0 })
}
