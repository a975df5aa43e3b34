// Package kubecmd is 'lockstep kubernetes', the KMS v2 plugin through which a Kubernetes API server encrypts what it stores.
//
// It promises an answer before the API server stops waiting, from whichever node can give one, and a gRPC error if none can. It keeps no key
// and nothing on disk. The invariant that matters most: only Status changes the key_id, and never to one that this process reported before.
package kubecmd

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	kmsv2 "k8s.io/kms/apis/v2"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/nonblock"
	"github.com/lockstep-kms/lockstep/internal/platform"
	"github.com/lockstep-kms/lockstep/kms"
)

// maxRequest leaves room for the 32 KiB of annotations that the API allows.
const maxRequest = 64 << 10

// Command returns 'lockstep kubernetes'.
func Command(a *cli.App) *cobra.Command {
	var socket, key, credentials string
	cmd := &cobra.Command{Use: "kubernetes --socket PATH --key KEY", Short: "Run the KMS v2 plugin for a Kubernetes API server", Args: cli.Exactly(),
		Long: `Serves the Kubernetes KMS v2 API on a Unix socket until it is stopped. Run one
next to each API server. It needs kms:Encrypt and kms:Decrypt on a symmetric key.

List all nodes in LOCKSTEP_ADDR: if one is slow or down, the next is asked in
time. The credentials file and certificates are read for every call, so they can
be replaced without a restart. The log goes to standard error.

` + cli.KeyHelp,
		Example: "  lockstep kubernetes --socket /run/lockstep-kubernetes/kms.sock --key alias/k8s",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if socket == "" || key == "" {
				return cli.Misuse("--socket and --key are required")
			}
			if _, err := kms.ParseKeyRef(key); err != nil {
				return cli.Misuse("--key %q: %s", key, cli.KeyHelp)
			}
			if err := platform.Harden(); err != nil {
				return err
			}
			out := nonblock.New(a.Err, nil) // a log that nobody reads must not stop the API server
			defer out.Close()
			log := logger(out, a.JSON())
			cluster, err := newNodes(func() (client.Config, error) { return configure(a, credentials) }, log)
			if err != nil {
				return err
			}
			ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
			defer stop()
			listener, err := listen(socket)
			if err != nil {
				return err
			}
			log.Info("listening", "socket", listener.Addr().String(), "key", key)
			return serve(ctx, listener, &plugin{key: key, nodes: cluster, log: log, remedy: a.Remedy})
		},
	}
	cmd.Flags().StringVar(&socket, "socket", "", "`path` of the Unix socket; only this user and root can connect")
	cmd.Flags().StringVar(&key, "key", "", "the key that encrypts")
	cli.CredentialsVar(cmd, &credentials)
	return cli.Calls(a.ClientFlags(cmd), kms.OpEncrypt.Name, kms.OpDecrypt.Name)
}

func logger(out io.Writer, asJSON bool) *slog.Logger {
	if asJSON {
		return slog.New(slog.NewJSONHandler(out, nil))
	}
	return slog.New(slog.NewTextHandler(out, nil))
}

// configure reads how to reach the cluster now.
func configure(a *cli.App, credentials string) (client.Config, error) {
	a, err := a.WithCredentials(credentials)
	if err != nil {
		return client.Config{}, err
	}
	if !a.HasIdentity() {
		return client.Config{}, errors.New("no access key is set: give --credentials, or set LOCKSTEP_ACCESS_KEY_ID and LOCKSTEP_SECRET_ACCESS_KEY")
	}
	cfg, err := a.ClientConfig()
	if err == nil {
		_, err = client.New(cfg) // checks the addresses
	}
	cfg.UserAgent = "lockstep-kubernetes/" + a.Version
	return cfg, err
}

// serve answers until ctx ends. It starts even if the cluster is down, because after a power cut either may come up first.
func serve(ctx context.Context, listener net.Listener, p *plugin) error {
	server := grpc.NewServer(grpc.MaxRecvMsgSize(maxRequest), grpc.MaxConcurrentStreams(64), grpc.ConnectionTimeout(defaultPatience))
	kmsv2.RegisterKeyManagementServiceServer(server, p)
	failed := make(chan error, 1)
	go func() { failed <- server.Serve(listener) }()
	_, _ = p.Status(ctx, nil) // logs whether the key works, before any API server depends on it
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
	}
	defer time.AfterFunc(defaultPatience, server.Stop).Stop()
	server.GracefulStop()
	<-failed
	return nil
}
