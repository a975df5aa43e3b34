package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/bench/lab"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
)

// serverKind says which server a row loads.
type serverKind int

// Each cluster's ports begin at -base-port plus 10 times its kind.
const (
	devCluster    serverKind = iota // 'lockstep dev'
	noLeanCluster                   // the same with the setting lean_http off
	tlsCluster                      // the same with the API on TLS
	floor                           // bench/floor
	tlsFloor                        // bench/floor on TLS

	// Added to the kind of a cluster, earlier gives the same cluster of an earlier release.
	earlier

	openBao = earlier + tlsCluster + 1 // one node of OpenBao, whose ports follow those of the last cluster
)

// servers starts and stops the servers of a run.
type servers struct {
	options
	dir         string
	certificate lab.Certificate
	running     map[serverKind]*server
	stops       []func()
}

// start builds the programs and starts the servers that the rows need. The caller must call stop even if start fails.
func (all *servers) start(ctx context.Context, rows []row) (err error) {
	if err := launch.Build(ctx, all.dir, "bench/floor", "cmd/lockstep"); err != nil {
		return err
	}
	if all.certificate, err = lab.NewCertificate(all.dir); err != nil {
		return err
	}
	all.running = map[serverKind]*server{}
	if err := all.startFloor(ctx); err != nil {
		return err
	}
	for _, r := range rows {
		if all.running[r.server] != nil {
			continue
		}
		if r.server == openBao {
			if err := all.startBao(ctx); err != nil {
				return err
			}
			continue
		}
		cluster, err := all.startCluster(ctx, r.server)
		if err != nil {
			return err
		}
		if all.running[r.server], err = prepareFollower(ctx, cluster); err != nil {
			return err
		}
		if r.server%earlier == tlsCluster {
			all.running[r.server].tls = all.certificate.Client
		}
	}
	return nil
}

func (all *servers) stop() {
	for _, stop := range slices.Backward(all.stops) {
		stop()
	}
}

func (all *servers) port(kind serverKind) int { return all.basePort + 10*int(kind) }

// startFloor starts bench/floor, which serves plain HTTP and TLS from one process.
func (all *servers) startFloor(ctx context.Context) error {
	address := fmt.Sprint("127.0.0.1:", all.port(floor))
	tlsAddress := fmt.Sprint("127.0.0.1:", all.port(tlsFloor))
	p, err := lab.StartListener(ctx, address, filepath.Join(all.dir, "floor"),
		"-listen", address, "-listen-tls", tlsAddress,
		"-cert-file", all.certificate.CertFile, "-key-file", all.certificate.KeyFile)
	if err != nil {
		return err
	}
	all.stops = append(all.stops, func() { lab.Stop(p) })
	all.running[floor] = &server{Node: lab.Node{URL: "http://" + address, PID: p.PID()}}
	all.running[tlsFloor] = &server{Node: lab.Node{URL: "https://" + tlsAddress, PID: p.PID()},
		tls: all.certificate.Client}
	return nil
}

func (all *servers) startBao(ctx context.Context) error {
	b := &lab.Bao{Program: all.bao, Dir: all.dir, BasePort: all.port(openBao), Nodes: 1}
	all.stops = append(all.stops, b.Close)
	if err := b.Start(ctx); err != nil {
		return err
	}

	all.running[openBao] = &server{Node: lab.Node{URL: b.URL, PID: b.PIDs[0]}, vault: b.API}
	return nil
}

func (all *servers) startCluster(ctx context.Context, kind serverKind) (*lab.Cluster, error) {
	if kind == devCluster && all.envFile != "" {
		return lab.OpenDev(all.envFile)
	}
	o := lab.DevOptions{Dir: filepath.Join(all.dir, fmt.Sprint("cluster-", kind)), BasePort: all.port(kind),
		Vault: kind%earlier == devCluster}
	if kind%earlier == noLeanCluster {
		o.Env = []string{launch.LeanHTTP + "=false"}
	}
	if err := os.Mkdir(o.Dir, 0o700); err != nil {
		return nil, err
	}
	program, err := all.program(kind)
	if err != nil {
		return nil, err
	}
	if err := os.Symlink(program, filepath.Join(o.Dir, "lockstep")); err != nil {
		return nil, err
	}
	cluster, err := lab.StartDev(ctx, o)
	if err != nil {
		return nil, err
	}
	all.stops = append(all.stops, cluster.Close)
	if kind%earlier == tlsCluster {
		err = cluster.RestartWithTLS(ctx, all.certificate)
	}
	return cluster, err
}

// program returns the path of a cluster's binary. An earlier release is built from the git history, and cached.
func (all *servers) program(kind serverKind) (string, error) {
	if kind < earlier {
		return filepath.Abs(filepath.Join(all.dir, "lockstep"))
	}

	root, err := launch.Root()
	if err != nil {
		return "", err
	}
	return testcluster.BuildRelease(root, testcluster.LastCommit)
}

// server is a process that is measured: bench/floor, OpenBao, or a follower of a cluster.
type server struct {
	lab.Node
	tls   *tls.Config // nil for plain HTTP
	vault lab.API     // set only for OpenBao

	// The remaining fields are set only for a follower.
	cluster    *lab.Cluster
	key        string // ID of a symmetric key that was created for this run
	ciphertext string // plaintext, encrypted under key
}

// prepareFollower finds a follower and creates a key through it. It checks that another node can decrypt the follower's
// ciphertext.
func prepareFollower(ctx context.Context, c *lab.Cluster) (*server, error) {
	leader, err := c.Leader(ctx)
	if err != nil {
		return nil, err
	}
	followers := c.Others(leader)
	if len(followers) == 0 {
		return nil, errors.New("the cluster has no follower")
	}
	s := &server{Node: followers[0], cluster: c}
	if s.key, err = c.CreateKey(ctx, s.Node); err != nil {
		return nil, err
	}
	var answer struct{ Ciphertext, Plaintext string }
	if err := s.post(ctx, "/v1/keys/"+s.key+"/encrypt", encryptBody, &answer); err != nil {
		return nil, err
	}
	s.ciphertext = answer.Ciphertext
	err = c.Call(ctx, http.MethodPost, c.Nodes[leader].URL+"/v1/decrypt", decryptBody(s.ciphertext), &answer)
	if err == nil && answer.Plaintext != plaintext {
		err = errors.New("what the follower encrypted came back changed from another node")
	}
	return s, err
}

// post makes one request as root to a follower, and decodes the response.
func (s *server) post(ctx context.Context, path, body string, answer any) error {
	return s.cluster.Call(ctx, http.MethodPost, s.URL+path, body, answer)
}

// createKey creates a key from the body of a CreateKey request, and returns the key's ID.
func (s *server) createKey(ctx context.Context, body string) (string, error) {
	var created struct {
		Key struct {
			ID string `json:"key_id"`
		} `json:"key"`
	}
	// On a slow machine, generating an RSA key can take longer than other calls may.
	err := s.cluster.CallWithin(ctx, time.Minute, http.MethodPost, s.URL+"/v1/keys", body, &created)
	return created.Key.ID, err
}

// uniqueName returns a name that earlier runs on the same cluster have not used.
func (s *server) uniqueName() string { return "bench-" + s.key }

// checkStillFollower returns an error if the measured node has become the leader, which would make the results
// inconsistent.
func (s *server) checkStillFollower(ctx context.Context) error {
	if s.cluster == nil {
		return nil
	}
	h, err := s.cluster.Health(ctx, s.Node)
	if err == nil && h.Leader {
		err = errors.New("the measured follower became the leader; run again")
	}
	return err
}
