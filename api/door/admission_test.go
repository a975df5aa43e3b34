package door

import (
	"context"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// recording is a service that counts its calls, and writes an audit record of a fixed size for each.
type recording struct{ calls, recordSize int }

func (s *recording) Do(_ context.Context, c *gate.Call) (*gate.Result, error) {
	s.calls++
	c.AuditBytes = s.recordSize
	return nil, c.Refused
}

// admitAll admits requests for op from one address until one is refused, and returns those that were admitted.
func admitAll(t *testing.T, d *Door, op *kms.Operation, size int) (all []*Admission) {
	t.Helper()
	for range 100 {
		in, _ := admit(d, httptest.NewRequest("POST", "/", strings.NewReader(strings.Repeat("x", size))))
		if in.Expect(op); in.Refusal() != nil {
			_, err := in.Do(t.Context(), new(recording), new(gate.Call))
			if kms.CodeOf(err) != kms.CodeThrottled || !strings.Contains(err.Error(), "short of memory") {
				t.Errorf("the refusal is %v", err)
			}
			in.Release()
			break
		}
		all = append(all, in)
	}
	return all
}

func TestRequestsShareTheSpareMemory(t *testing.T) {
	d := New(Config{SpareMemory: func() int64 { return 100 << 20 }})
	for range 2 { // The second pass finds everything released.
		all := admitAll(t, d, kms.OpEncrypt, 1000<<10)
		if len(all) != 3+1 {
			t.Errorf("%d requests of 1000 KiB fit into 100 MiB and the lane", len(all))
		}
		for _, in := range all {
			in.Release()
		}
	}
	if d.Shed() != 2 || d.memory.reserved.Load() != 0 || d.Serving.InUse() != 0 {
		t.Errorf("%d were shed; %d bytes and %d slots are held", d.Shed(), d.memory.reserved.Load(), d.Serving.InUse())
	}
}

// A node without spare memory serves a few requests at a time, and those cannot crowd out a revocation.
func TestFullNodeServesAFewRequests(t *testing.T) {
	d := New(Config{SpareMemory: func() int64 { return -1 }})
	for _, row := range []struct {
		op         *kms.Operation
		size, want int
	}{
		{kms.OpEncrypt, 100, 17}, {kms.OpEncrypt, 100 << 10, 1}, {kms.OpPutSecret, 100, 0},
		{kms.OpDisableKey, 100, 34}, {kms.OpPutKeyPolicy, 100 << 10, 0}, {kms.OpPutKeyPolicy, 32 << 10, 2},
	} {
		if got := len(admitAll(t, d, row.op, row.size)); got != row.want {
			t.Errorf("%d requests of %s with %d bytes are admitted, want %d", got, row.op.Name, row.size, row.want)
		}
	}
}

func TestFurtherCallsAreBounded(t *testing.T) {
	for name, row := range map[string]struct {
		recordSize int
		between    func(leave func())
		calls      int
		code       kms.Code
	}{
		"audit records": {48 << 10, func(func()) {}, 65, kms.CodeLimitExceeded},
		"time":          {0, func(func()) { <-time.After(25 * time.Second) }, 3, kms.CodeUnavailable},
		"client left":   {0, func(leave func()) { leave() }, 1, kms.CodeUnavailable},
	} {
		synctest.Test(t, func(t *testing.T) {
			in, err := admit(New(Config{}), httptest.NewRequest("POST", "/", nil))
			ctx, leave := context.WithCancel(t.Context())
			defer leave()
			s := &recording{recordSize: row.recordSize}
			for err == nil && s.calls < 100 {
				_, err = in.Do(ctx, s, new(gate.Call))
				row.between(leave)
			}
			if s.calls != row.calls || kms.CodeOf(err) != row.code {
				t.Errorf("%s: after %d calls: %v", name, s.calls, err)
			}
		})
	}
}

func TestGetOfABrowserCreatesNothing(t *testing.T) {
	for _, row := range []struct {
		method  string
		browser bool
		want    bool
	}{{"GET", true, true}, {"GET", false, false}, {"POST", true, false}} {
		q, c := httptest.NewRequest(row.method, "/", nil), new(gate.Call)
		if row.browser {
			q.Header.Set("Sec-Fetch-Site", "cross-site")
		}
		in, _ := admit(New(Config{}), q)
		if in.Do(t.Context(), new(recording), c); c.NoCreate != row.want {
			t.Errorf("%+v: NoCreate is %v", row, c.NoCreate)
		}
	}
}
