package dial

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

const (
	lookupTimeout = 30 * time.Second
	maxWait       = 12 * time.Second       // for a lookup; enough if two of three name servers are down
	patience      = 500 * time.Millisecond // how long a lookup may take before the previous answer is used
	keepFor       = 5 * time.Minute        // a common TTL
	maxHosts      = 1024                   // Tenants choose some of the names.
)

// lookup is a query for one host. Its other fields are valid once done is closed.
type lookup struct {
	began time.Time
	done  chan struct{}
	addrs []netip.Addr
	err   error
}

var (
	mu        sync.Mutex
	running   = map[string]*lookup{} // guarded by mu
	succeeded = map[string]*lookup{} // guarded by mu: the latest lookup of a host, unless it has failed
)

// Lookup returns the addresses of a host. If that takes long, it returns those of the previous lookup.
func Lookup(ctx context.Context, host string) ([]netip.Addr, error) {
	return lookUp(ctx, host, netip.Addr{})
}

func lookUp(ctx context.Context, host string, fallback netip.Addr) ([]netip.Addr, error) {
	l, known := start(host)
	if known == nil && fallback.IsValid() {
		known = []netip.Addr{fallback}
	}
	var impatient <-chan time.Time
	if known != nil {
		impatient = time.After(patience - time.Since(l.began))
	}

	defer pauseLimit(ctx)()
	select {
	case <-l.done:
		if l.err != nil && fallback.IsValid() {
			return []netip.Addr{fallback}, nil
		}
		return slices.Clone(l.addrs), l.err
	case <-impatient:
		return known, nil
	case <-time.After(maxWait - time.Since(l.began)):
		if known != nil { // Both timers may have expired.
			return known, nil
		}
		return nil, &net.DNSError{Name: host, Err: "the name servers are not responding", IsTimeout: true}
	case <-ctx.Done():
		err := ctx.Err()
		return nil, &net.DNSError{Name: host, Err: err.Error(), UnwrapErr: err,
			IsTimeout: err == context.DeadlineExceeded}
	}
}

// start starts a lookup, or joins the one that is running. It also returns the previous answer, or nil.
func start(host string) (_ *lookup, previous []netip.Addr) {
	mu.Lock()
	defer mu.Unlock()
	if running[host] == nil {
		running[host] = &lookup{began: time.Now(), done: make(chan struct{})}
		go running[host].run(host)
	}

	if last := succeeded[host]; last != nil && time.Since(last.began) < keepFor {
		previous = slices.Clone(last.addrs)
	}
	return running[host], previous
}

func (l *lookup) run(host string) {
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	found, err := net.DefaultResolver.LookupIPAddr(ctx, host) // LookupNetIP would drop IPv6 zones.
	l.err = err
	for _, a := range found {
		ip, _ := netip.AddrFromSlice(a.IP)
		l.addrs = append(l.addrs, ip.Unmap().WithZone(a.Zone))
	}

	mu.Lock()
	defer mu.Unlock()
	delete(running, host)
	delete(succeeded, host)
	if len(succeeded) >= maxHosts {
		clear(succeeded)
	}
	if l.err == nil {
		succeeded[host] = l
	}
	close(l.done)
}
