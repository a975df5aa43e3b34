package main

import (
	"context"
	"encoding/base64"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/lockstep-kms/lockstep/bench/lab"
	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
)

const nodes = 3

// servers starts and stops the clusters of a run.
type servers struct {
	options
	ctx    context.Context
	dir    string
	keys   []*target // the other system first
	vaults []vault   // likewise
	stops  []func()
}

func (s *servers) stop() {
	for _, stop := range s.stops {
		stop()
	}
}

func (s *servers) start() error {
	if err := launch.Build(s.ctx, s.dir, "cmd/lockstep"); err != nil {
		return err
	}
	if slices.Contains(s.cases, "keys") && s.etcd != "" {
		if err := s.startEtcd(); err != nil {
			return fmt.Errorf("starting etcd (see -etcd): %w", err)
		}
	}
	if s.bao != "" {
		if err := s.startBao(); err != nil {
			return fmt.Errorf("starting OpenBao: %w", err)
		}
	}
	if err := s.startLockstep("Lockstep", s.dir, s.basePort); err != nil || s.program == "" {
		return err
	}
	other := filepath.Join(s.dir, "other")
	if err := os.Mkdir(other, 0o700); err != nil {
		return err
	}
	if err := os.Symlink(s.program, filepath.Join(other, "lockstep")); err != nil {
		return err
	}
	return s.startLockstep("-program", other, s.basePort+10)
}

func (s *servers) startLockstep(name, dir string, port int) error {
	c, err := lab.StartDev(s.ctx, lab.DevOptions{Dir: dir, BasePort: port, Vault: true})
	if err != nil {
		return err
	}
	s.stops = append(s.stops, c.Close)
	leader, err := c.Leader(s.ctx)
	if err != nil {
		return err
	}
	pids := []int{c.Nodes[leader].PID}
	for _, node := range c.Others(leader) {
		pids = append(pids, node.PID)
	}
	s.keys = append(s.keys, &target{name: name + ", CreateKey", url: c.Nodes[leader].URL + "/v1/keys", body: "{}",
		header: c.Root().Header(), status: http.StatusCreated, pids: pids})
	s.vaults = append(s.vaults, vault{name: name, pids: pids, API: lab.API{URL: c.VaultURL(c.Nodes[leader]),
		Token: c.Root().ID + "." + c.Root().Secret, Client: http.DefaultClient}})
	return nil
}

func local(port int) string { return fmt.Sprint("http://127.0.0.1:", port) }

func (s *servers) launch(of *target, program string, args ...string) (*launch.Process, error) {
	p, err := launch.Start(exec.Command(program, args...))
	if err == nil {
		of.pids = append(of.pids, p.PID())
		s.stops = append(s.stops, func() { _ = p.WaitOrKill(0) })
	}
	return p, err
}

func (s *servers) startEtcd() (err error) {
	t := &target{name: "etcd, put", header: "Accept: application/json", status: http.StatusOK,
		body: `{"key":"` + blank + `","value":"` + base64.StdEncoding.EncodeToString(make([]byte, 600)) + `"}`}
	s.keys = append(s.keys, t)
	api, peer := s.basePort+20, s.basePort+30
	var p *launch.Process
	for i := range nodes {
		p, err = s.launch(t, s.etcd, "--name", strconv.Itoa(i),
			"--data-dir", filepath.Join(s.dir, fmt.Sprint("etcd-", i)),
			"--listen-client-urls", local(api+i), "--advertise-client-urls", local(api+i),
			"--listen-peer-urls", local(peer+i), "--initial-advertise-peer-urls", local(peer+i),
			"--initial-cluster", "0="+local(peer)+",1="+local(peer+1)+",2="+local(peer+2))
		if err != nil {
			return err
		}
	}
	return p.Await(s.ctx, time.Minute, func() bool {
		for i := range nodes {
			var status struct {
				Leader string
				Header map[string]string
			}
			node := lab.API{URL: local(api + i), Client: http.DefaultClient}
			if node.Call(s.ctx, "/v3/maintenance/status", "{}", &status) == nil &&
				status.Leader == status.Header["member_id"] {
				t.url = local(api+i) + "/v3/kv/put"
			}
		}
		return t.url != ""
	})
}

func (s *servers) startBao() error {
	b := &lab.Bao{Program: s.bao, Dir: s.dir, BasePort: s.basePort + 40, Nodes: nodes}
	s.stops = append(s.stops, b.Close)
	if err := b.Start(s.ctx); err != nil {
		return err
	}
	s.vaults = append(s.vaults, vault{name: openBao, pids: b.PIDs, API: b.API})
	return nil
}
