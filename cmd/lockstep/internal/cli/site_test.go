package cli

import (
	"context"
	"io"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/api/rest"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

func appWith(env map[string]string) *App {
	return &App{output: "table",
		Streams: Streams{Out: io.Discard, Err: io.Discard, Env: func(name string) string { return env[name] }}}
}

func TestSiteFromFlagVariableOrProfile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "profile.yaml")
	if err := os.WriteFile(file, []byte("addr: https://kms1:8200\nsite: c\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct{ flag, variable, want string }{{"a", "b", "a"}, {"", "b", "b"}, {"", "", "c"}} {
		a := appWith(map[string]string{"LOCKSTEP_PROFILE": file, "LOCKSTEP_SITE": tt.variable})
		a.site = tt.flag
		if cfg, err := a.ClientConfig(); err != nil || cfg.Site != tt.want {
			t.Errorf("%+v: %q, %v", tt, cfg.Site, err)
		}
	}
}

// siteIsAway is a service whose changes all wait in vain for site b.
type siteIsAway struct{}

func (siteIsAway) Do(context.Context, *gate.Call) (*gate.Result, error) {
	until := time.Date(2030, 1, 2, 3, 4, 5, 1e6, time.UTC)
	return &gate.Result{Answer: &kms.KeyAnswer{}, Awaiting: []string{"b1", "b2"},
		AwaitingSites: []kms.AwaitedSite{{Site: "b", ServesUntil: &until}}}, nil
}

func TestTimedOutWaitNamesTheSite(t *testing.T) {
	d := door.New(door.Config{})
	router := d.Router()
	rest.New(rest.Config{Service: siteIsAway{}, Door: d}).Mount(router)
	node := httptest.NewServer(d.Handler(router))
	defer node.Close()
	a := appWith(map[string]string{"LOCKSTEP_ADDR": node.URL})
	a.wait, a.waitTimeout = "all", time.Second
	err := Run(t.Context(), a, (*client.Client).DisableKey, &kms.KeyRequest{KeyID: "k"},
		func(io.Writer, *kms.KeyAnswer) {})
	if err == nil || !strings.HasSuffix(err.Error(), "b1, b2; site b may serve until 2030-01-02T03:04:06Z") {
		t.Error(err)
	}
}

// nodesAreDown is a service whose changes skip two nodes.
type nodesAreDown struct{}

func (nodesAreDown) Do(context.Context, *gate.Call) (*gate.Result, error) {
	return &gate.Result{Answer: &kms.KeyAnswer{}, Unconfirmed: []string{"n4", "n5"}}, nil
}

func TestSkippedNodesAreNamedWithoutFailing(t *testing.T) {
	d := door.New(door.Config{})
	router := d.Router()
	rest.New(rest.Config{Service: nodesAreDown{}, Door: d}).Mount(router)
	node := httptest.NewServer(d.Handler(router))
	defer node.Close()
	a, said := appWith(map[string]string{"LOCKSTEP_ADDR": node.URL}), new(strings.Builder)
	a.Err = said
	err := Run(t.Context(), a, (*client.Client).DisableKey, &kms.KeyRequest{KeyID: "k"},
		func(io.Writer, *kms.KeyAnswer) {})
	if err != nil || !strings.HasPrefix(said.String(), "Not confirmed by n4, n5.") {
		t.Error(err, said)
	}
}
