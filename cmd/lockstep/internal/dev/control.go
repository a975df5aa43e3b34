package dev

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/internal/platform"
	"github.com/lockstep-kms/lockstep/kms"
)

// controlPath returns the path of the Unix socket through which the subcommands of 'dev' reach the dev cluster
// that runs on basePort. The socket is in a folder that only this user can access. Each connection carries one
// line, "restart N...", "kill N..." or "unseal SHARE...", and one response that starts with "ok " or "error ".
func controlPath(basePort int) (string, error) {
	dir := filepath.Join(os.TempDir(), fmt.Sprintf("lockstep-dev-control-%d", os.Getuid()))
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}
	if info, err := os.Lstat(dir); err != nil || !info.IsDir() || platform.PrivateModes && info.Mode().Perm() != 0o700 {
		return "", fmt.Errorf("%s must be a folder that you own, with mode 0700; remove it so that it can be "+
			"recreated", dir)
	}
	return filepath.Join(dir, fmt.Sprintf("%d.sock", basePort)), nil
}

// maxRequestBytes is the size limit of a request on the control socket, in bytes. It leaves room for a full threshold
// of key shares.
const maxRequestBytes = 8 << 10

// openControl starts serving the control socket. Call it only after the nodes have bound their API ports, because it
// replaces any existing socket for the same base port.
func (d *cluster) openControl(ctx context.Context) error {
	if d.controlOpen {
		return nil
	}
	l, err := d.listenControl()
	if err != nil {
		return err
	}
	d.controlOpen = true
	go d.serveControl(ctx, l)
	return nil
}

func (d *cluster) listenControl() (net.Listener, error) {
	path, err := controlPath(d.opts.basePort)
	if err != nil {
		return nil, err
	}
	// This cluster owns the API port, so an existing socket must be left over from a dev process that died.
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	l, err := net.Listen("unix", path)
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(path, 0o600); err != nil {
		l.Close()
		return nil, err
	}
	return l, nil
}

func (d *cluster) serveControl(ctx context.Context, l net.Listener) {
	stop := context.AfterFunc(ctx, func() { l.Close() }) // Closing the listener also removes the socket.
	defer stop()
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		go func() {
			defer conn.Close()
			conn.SetDeadline(time.Now().Add(time.Minute))
			line, err := bufio.NewReaderSize(conn, maxRequestBytes).ReadSlice('\n')
			if err != nil {
				return
			}
			answer, err := d.handleControlRequest(ctx, string(line))
			if err != nil {
				fmt.Fprintf(conn, "error %s\n", strings.ReplaceAll(err.Error(), "\n", " "))
				return
			}
			fmt.Fprintf(conn, "ok %s\n", answer)
		}()
	}
}

// handleControlRequest handles one request from the control socket.
func (d *cluster) handleControlRequest(ctx context.Context, line string) (string, error) {
	words := strings.Fields(line)
	if len(words) > 1 && words[0] == "unseal" {
		return d.applyNewShares(ctx, words[1:])
	}
	if len(words) < 2 || words[0] != "restart" && words[0] != "kill" {
		return "", errors.New("the request is not recognized")
	}
	nodes, err := d.resolveNodes(words[1:])
	if err != nil {
		return "", err
	}
	if words[0] == "kill" {
		return d.kill(nodes)
	}
	return d.restart(ctx, nodes)
}

// unsealNode waits until node n can serve, and submits shares whenever the node is sealed. Without a running
// majority, even an unsealed node cannot serve. In that case unsealNode waits until ctx ends, and returns an error
// with the reason that the node gives. It does not wait for a node that a failover left behind.
func (d *cluster) unsealNode(ctx context.Context, n int) error {
	for began := time.Now(); ; {
		h, err := d.client(n).Health(ctx)
		switch {
		case err == nil && (h.CanServeCrypto || isLeftBehind(h)):
			return nil
		case err == nil && h.Site != "" && h.LeaderName == "" && time.Since(began) > 15*time.Second:
			return fmt.Errorf("node-%d was started, but cannot reach a leader and stays sealed; see 'lockstep doctor'",
				n)
		case err == nil && h.Initialized && h.Sealed:
			// Other errors are ignored. A share that another attempt has already delivered is refused as a duplicate,
			// and the next health check shows the result.
			if kms.CodeOf(d.unseal(ctx, n)) == kms.CodeShareSuperseded {
				return fmt.Errorf("node-%d is up and sealed: %s", n, d.supersededAdvice())
			}
		}
		timer := time.NewTimer(10 * time.Millisecond)
		select {
		case <-ctx.Done():
			timer.Stop()
			reason := "it is not responding"
			if err == nil {
				reason = h.Reason
			}
			return fmt.Errorf("node-%d was started but is not serving requests yet: %s", n, reason)
		case <-timer.C:
		}
	}
}

// sendControlRequest sends one request to the 'lockstep dev' process that runs on basePort.
func sendControlRequest(ctx context.Context, basePort int, request string) (string, error) {
	path, err := controlPath(basePort)
	if err != nil {
		return "", err
	}
	conn, err := (&net.Dialer{}).DialContext(ctx, "unix", path)
	if err != nil {
		return "", fmt.Errorf("no 'lockstep dev' is running for this user with --base-port %d", basePort)
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(time.Minute))
	fmt.Fprintln(conn, request)
	response, err := io.ReadAll(io.LimitReader(conn, 1<<20))
	if err != nil || len(response) == 0 {
		return "", errors.New("'lockstep dev' exited before it responded")
	}
	line := strings.TrimSpace(string(response))
	if text, ok := strings.CutPrefix(line, "error "); ok {
		return "", errors.New(text)
	}
	return strings.TrimPrefix(line, "ok "), nil
}
