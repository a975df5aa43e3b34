package main

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-kms/lockstep/bench/internal/testports"
	"github.com/lockstep-kms/lockstep/bench/lab"
	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
	"github.com/lockstep-kms/lockstep/internal/testutil/need"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// The modes share one cluster, because starting it takes most of the time.
func TestModes(t *testing.T) {
	need.Linux(t, "/proc")
	ctx := t.Context()
	dir := t.TempDir()
	must(t, launch.Build(ctx, dir, "cmd/lockstep"))
	cert, err := lab.NewCertificate(dir)
	must(t, err)
	b := &bench{roles: 2, sessions: 3, rounds: 1, noisy: 2, noisyKey: "rsa-2048", duration: time.Millisecond,
		basePort: testports.Base(t), dir: dir, cert: cert, program: filepath.Join(dir, "lockstep")}
	defer b.stop()
	l, err := b.startLockstep(ctx, 1)
	must(t, err)

	t.Run("neighbor", func(t *testing.T) {
		s, err := b.lockstepStreet(ctx, l)
		must(t, err)
		must(t, b.measureStreets(ctx, []*street{s}))
	})

	t.Run("deploy", func(t *testing.T) {
		b.haproxy = need.Program(t, "haproxy")
		is, err := b.newIssuer(l.fleet)
		must(t, err)
		rollouts, err := b.lockstepRollouts(ctx, l, is)
		must(t, err)
		must(t, b.measureRollouts(ctx, is, rollouts))

		is.tokens[0] = is.tokens[1] // of another role
		err = b.measureRollouts(ctx, is, rollouts[:1])
		failures := rollouts[0].failures
		if err == nil || len(failures) != 1 || len(failures[failure{"login", http.StatusForbidden}]) != 1 {
			t.Errorf("got %v and the failures %v, want an error and one refused login", err, failures)
		}
	})
}

func TestHAProxyStaysOnLoopback(t *testing.T) {
	shipped, err := os.ReadFile(filepath.Join("..", "..", haproxyFile))
	must(t, err)
	urls := []string{"https://127.0.0.1:1", "https://127.0.0.1:2", "https://127.0.0.1:3"}
	for _, line := range []string{"bind :9000", "server kms4 kms4.example.com:8400"} {
		_, err := localHAProxy(string(shipped)+line, "127.0.0.1:4", "dir", urls)
		if err == nil || !strings.Contains(err.Error(), line) {
			t.Errorf("got %v, want an error that names %q", err, line)
		}
	}
}

func TestGrowth(t *testing.T) {
	for name, c := range map[string]struct {
		value func(i int) int
		grows bool
	}{
		"a leak":             {func(i int) int { return 100 + i }, true},
		"a cache that fills": {func(i int) int { return 100 + 5*min(i, 60) }, false},
		"garbage":            {func(i int) int { return 100 + i%10*10 }, false},
		"a final spike":      {func(i int) int { return 100 + i/118*900 }, false},
	} {
		for g, gauge := range gauges {
			samples := make([]usage, 120)
			for i := range samples {
				samples[i][g][g%nodes] = float64(c.value(i))
			}
			if _, err := growth(samples); (err != nil) != c.grows {
				t.Errorf("%s in %s: %v", name, gauge.name, err)
			}
		}
	}
}

func TestStreamKeepsItsRateAndCountsLateFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		refused := errors.New("refused")
		s := &stream{interval: writeInterval, call: func(int) error {
			<-time.After(time.Minute)
			return refused
		}}
		stop := start(t.Context(), s)
		<-time.After(time.Second - 1)
		stop()
		if s.failed != 10 || !errors.Is(s.err, refused) {
			t.Errorf("%d calls failed with %v, want 10", s.failed, s.err)
		}
	})
}
