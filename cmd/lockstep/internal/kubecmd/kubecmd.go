// Package kubecmd implements 'lockstep kubernetes', the KMS v2 plugin through which a Kubernetes API server encrypts
// the objects that it stores.
//
// The plugin responds before the API server's timeout, using whichever node can serve the call, and returns a gRPC
// error if no node can. It holds no key and stores nothing on disk.
//
// The plugin reports a key_id, which tells Kubernetes which key material is current. The most important invariant is
// that only the Status call changes the key_id. It never goes back to a value that this process has reported before.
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

// maxRequestBytes is the size limit of a gRPC request, in bytes. It leaves room for the 32 KiB of annotations that the
// Kubernetes KMS API allows.
const maxRequestBytes = 64 << 10

// Command returns 'lockstep kubernetes'.
func Command(a *cli.App) *cobra.Command {
	var socket, key, credentials string
	cmd := &cobra.Command{Use: "kubernetes --socket PATH --key KEY", Short: "Run the KMS v2 plugin for a Kubernetes API server", Args: cli.Exactly(),
		Long: `Serves the Kubernetes KMS v2 API on a Unix socket until it is stopped. Run one
plugin next to each API server. The plugin needs kms:Encrypt and kms:Decrypt on
a symmetric key.

List all nodes in LOCKSTEP_ADDR: if one is slow or down, the plugin tries the
next before the call times out. The credentials file and certificates are read
for every call, so they can be replaced without a restart. The log goes to
standard error. With --site, the nodes of that site are tried first.

` + cli.KeyHelp,
		Example: "  lockstep kubernetes --socket /run/lockstep-kubernetes/kms.sock --key alias/k8s",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if socket == "" || key == "" {
				return cli.UsageErrorf("--socket and --key are required")
			}
			if _, err := kms.ParseKeyRef(key); err != nil {
				return cli.UsageErrorf("--key %q: %s", key, cli.KeyHelp)
			}
			if err := platform.Harden(); err != nil {
				return err
			}
			// The writer never blocks, because an unread log must not stall the API server.
			out := nonblock.New(a.Err, nil)
			defer out.Close()
			log := logger(out, a.WantsJSON())
			nodes, err := newCluster(func() (client.Config, error) { return loadClientConfig(a, credentials) }, log)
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
			return serve(ctx, listener, &plugin{key: key, nodes: nodes, log: log, addAdvice: a.WithAdvice})
		},
	}
	cmd.Flags().StringVar(&socket, "socket", "", "`path` of the Unix socket; only this user and root can connect")
	cmd.Flags().StringVar(&key, "key", "", "key to encrypt with")
	cli.CredentialsVar(cmd, &credentials)
	return cli.Calls(a.ClientFlags(cmd), kms.OpEncrypt.Name, kms.OpDecrypt.Name)
}

func logger(out io.Writer, asJSON bool) *slog.Logger {
	if asJSON {
		return slog.New(slog.NewJSONHandler(out, nil))
	}
	return slog.New(slog.NewTextHandler(out, nil))
}

// loadClientConfig loads the current client configuration, rereading the credentials.
func loadClientConfig(a *cli.App, credentials string) (client.Config, error) {
	a, err := a.WithCredentials(credentials)
	if err != nil {
		return client.Config{}, err
	}
	if !a.HasIdentity() {
		return client.Config{}, errors.New("no access key is set: use --credentials, or set LOCKSTEP_ACCESS_KEY_ID " +
			"and LOCKSTEP_SECRET_ACCESS_KEY")
	}
	cfg, err := a.ClientConfig()
	cfg.UserAgent = "lockstep-kubernetes/" + a.Version
	return cfg, err
}

// serve handles gRPC calls until ctx ends. It starts even if the cluster is down, because after a power cut the plugin
// may come up before the cluster.
func serve(ctx context.Context, listener net.Listener, p *plugin) error {
	server := grpc.NewServer(grpc.MaxRecvMsgSize(maxRequestBytes), grpc.MaxConcurrentStreams(64),
		grpc.ConnectionTimeout(defaultTimeout))
	kmsv2.RegisterKeyManagementServiceServer(server, p)
	failed := make(chan error, 1)
	go func() { failed <- server.Serve(listener) }()
	_, _ = p.Status(ctx, nil) // This call logs whether the key works, before any API server depends on it.
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
	}
	defer time.AfterFunc(defaultTimeout, server.Stop).Stop()
	server.GracefulStop()
	<-failed
	return nil
}
