package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/api/rest"
	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/bench/lab"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// testFollower is a follower whose cluster is one REST door, without Raft.
type testFollower struct {
	*server
	handler http.Handler
	leads   atomic.Bool // what the follower's health reports
}

func newTestFollower(t testing.TB) *testFollower {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	sink, err := audit.OpenFile(filepath.Join(t.TempDir(), "audit"), audit.FileOptions{})
	must(err)
	cluster := servicetest.New(t)
	d := door.New(door.Config{})
	router := d.Router()
	rest.New(rest.Config{Service: cluster.Node(servicetest.Options{Sink: sink}).Service, Door: d}).Mount(router)
	f := &testFollower{handler: d.Handler(door.Routed(router))}
	serve := func(leads func() bool) string {
		mux := http.NewServeMux()
		mux.Handle("/", f.handler)
		mux.HandleFunc("/v1/sys/health", func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, `{"leader":%v,"can_serve_crypto":true}`, leads())
		})
		s := httptest.NewServer(mux)
		t.Cleanup(s.Close)
		return s.URL
	}
	env := filepath.Join(t.TempDir(), "env")
	must(os.WriteFile(env, fmt.Appendf(nil,
		"LOCKSTEP_ADDR=%s,%s\nLOCKSTEP_NODE_PIDS=11,12\nLOCKSTEP_ACCESS_KEY_ID=%s\nLOCKSTEP_SECRET_ACCESS_KEY=%s\n",
		serve(func() bool { return true }), serve(f.leads.Load), cluster.Root.AccessKeyID, cluster.Root.Secret), 0o600))
	c, err := lab.OpenDev(env)
	must(err)
	f.server, err = prepareFollower(t.Context(), c)
	must(err)
	return f
}

// restRows returns the rows that a testFollower can serve, without those whose keys take seconds to generate.
func restRows() []row {
	return slices.DeleteFunc(slices.Clone(allRows), func(r row) bool {
		return r.server != devCluster || slices.Contains(
			[]string{"encrypt-sigv4", "encrypt-aws", "batch-vault", "sign-rsa-3072", "sign-rsa-4096"}, r.name)
	})
}

func TestRowsAreServed(t *testing.T) {
	f := newTestFollower(t)
	for _, r := range restRows() {
		target, err := newTarget(t.Context(), r, f.server)
		if err == nil && target.library != nil {
			_, err = target.library.cpuPerCall(0)
		}
		if err != nil {
			t.Errorf("%s: %v", r.name, err)
		}
	}
}

func TestRefusalsAreNotMeasured(t *testing.T) {
	f := newTestFollower(t)
	lastItemFails := f.restBatch("/v1/decrypt-batch", func(i int) string {
		if i == batchSize-1 {
			return decryptBody("AAAA")
		}
		return decryptBody(f.ciphertext)
	})
	for want, r := range map[string]request{"400": f.rest("/v1/decrypt", "{}"), "99 of": lastItemFails} {
		if err := (target{server: f.server, request: r}).try(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}

func TestOnlyAFollowerIsMeasured(t *testing.T) {
	f := newTestFollower(t)
	if err := f.checkStillFollower(t.Context()); err != nil || f.PID != 12 {
		t.Errorf("process %d: %v", f.PID, err)
	}
	f.leads.Store(true)
	if err := f.checkStillFollower(t.Context()); err == nil {
		t.Error("a measured node that leads was accepted")
	}
}

func TestSelectRows(t *testing.T) {
	rows, err := selectRows("sign-p3*,encrypt-tls,batch-vault", 0)
	want := []string{"minimal", "minimal-tls", "encrypt-tls", "batch-vault", "batch", "sign-p384"}
	if err != nil || !slices.Equal(names(rows), want) {
		t.Errorf("got %v, %v", names(rows), err)
	}
	for _, bad := range []string{"", "encrypt,nothing", "["} {
		if _, err := selectRows(bad, 0); err == nil {
			t.Errorf("%q was accepted", bad)
		}
	}
	for _, r := range allRows {
		if r.baseline != "" && !slices.Contains(names(allRows), r.baseline) {
			t.Errorf("%s: there is no row %s", r.name, r.baseline)
		}
	}
}

func TestOpenBaoRowIsOmittedWithoutItsProgram(t *testing.T) {
	rows, err := options{rows: "*"}.available(slices.Clone(allRows))
	if err != nil || len(rows) != len(allRows)-1 || slices.Contains(names(rows), baoRow) {
		t.Errorf("got %v, %v, want every row but %s", names(rows), err, baoRow)
	}
	if _, err := (options{rows: "batch," + baoRow}).available(nil); err == nil {
		t.Errorf("%s was accepted without -bao", baoRow)
	}
}

func TestRowsBesideARelease(t *testing.T) {
	rows, err := selectRows("minimal,mac,encrypt-tls", 5)
	want := []string{"mac@5", "mac", "encrypt-tls@5", "encrypt-tls"}
	if err != nil || !slices.Equal(names(rows), want) {
		t.Fatalf("got %v, %v, want %v", names(rows), err, want)
	}

	results := newTable(rows)
	cpu := map[serverKind]float64{devCluster: 60, earlier + devCluster: 50, tlsCluster: 40, earlier + tlsCluster: 80}
	var order []int
	for round := range 2 {
		for i := range rows {
			turn := options{release: 5}.turn(round, i, len(rows))
			order = append(order, turn)
			results.add(rows[turn].name, measurement{cpu: cpu[rows[turn].server]})
		}
	}
	if want := []int{0, 1, 2, 3, 1, 0, 3, 2}; !slices.Equal(order, want) {
		t.Errorf("got the order %v, want %v", order, want)
	}
	const ratios = `

CPU of mac / mac@5: 1.20 (rounds 1.20 to 1.20)
CPU of encrypt-tls / encrypt-tls@5: 0.50 (rounds 0.50 to 0.50)
`
	if got := results.String(); !strings.HasSuffix(got, ratios) {
		t.Errorf("got\n%s\nwant it to end with%s", got, ratios)
	}

	if _, err := selectRows("minimal", 5); err == nil {
		t.Error("a row of another program was accepted")
	}
}

func TestEverySigningSpecHasARow(t *testing.T) {
	specs := 0
	for _, name := range kms.KeySpecs {
		if spec, known := name.Spec(); known && len(spec.Signing) > 0 {
			specs++
		}
	}
	rows, err := selectRows("sign-*", 0)
	if signing := len(rows) - 1; err != nil || signing != specs { // One of the rows is the baseline.
		t.Errorf("%d key specs can sign, but the rows are %v (%v)", specs, names(rows), err)
	}
}

func TestTable(t *testing.T) {
	rows, err := selectRows("encrypt,mac,one-describe", 0)
	if err != nil {
		t.Fatal(err)
	}
	results := newTable(rows)
	for round, cpu := range []float64{50, 100, 60} {
		results.add("minimal", measurement{cpu: cpu})
		results.add("encrypt", measurement{cpu: cpu * []float64{1.1, 1.3, 1.2}[round]})
		results.add("mac", measurement{cpu: 3 * cpu, library: cpu})
		results.add("one-encrypt", measurement{cpu: 1, p50: cpu})
		results.add("one-describe", measurement{cpu: 1, p50: 4 * cpu})
	}
	const want = `
CPU of encrypt / minimal: 1.20 (rounds 1.10 to 1.30)
CPU of mac / (minimal + library): 1.50 (rounds 1.50 to 1.50)
p50 of one-describe / one-encrypt: 4.00 (rounds 4.00 to 4.00)
`
	if got := results.String(); !strings.HasSuffix(got, want) || !strings.Contains(got, "60.0 us CPU/request") {
		t.Errorf("got\n%s", got)
	}
}
