package kubecmd

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
)

// maxSocketPath is Linux's limit on the length of a Unix socket path.
const maxSocketPath = 107

// listen creates the Unix socket. Anyone who can connect can decrypt, so the socket's file mode is the plugin's access
// control.
func listen(path string) (net.Listener, error) {
	path = strings.TrimPrefix(path, "unix://") // The API server's configuration writes the path with this prefix.
	switch {
	case path == "" || strings.HasPrefix(strings.TrimPrefix(path, "/"), "@"):
		return nil, cli.UsageErrorf(
			"--socket must be a file path, not an abstract socket, which any process on the host could use to decrypt")
	case len(path) > maxSocketPath:
		return nil, cli.UsageErrorf("--socket is %d bytes long, but a socket path can have at most %d",
			len(path), maxSocketPath)
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return nil, err
	}
	if err := removeStale(path); err != nil {
		return nil, err
	}
	listener, err := net.Listen("unix", path)
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(path, 0o600); err != nil {
		return nil, errors.Join(err, listener.Close())
	}
	return listener, nil
}

// removeStale removes a socket left behind by a killed plugin. It removes neither a socket that is in use nor any other
// kind of file.
func removeStale(path string) error {
	info, err := os.Lstat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case info.Mode().Type() != fs.ModeSocket:
		return fmt.Errorf("%s exists and is not a socket: choose another --socket", path)
	}
	conn, err := net.DialTimeout("unix", path, defaultTimeout)
	if err == nil {
		conn.Close()
		return fmt.Errorf("another process is listening on %s: stop it, or choose another --socket", path)
	}
	if !errors.Is(err, syscall.ECONNREFUSED) {
		return err
	}
	return os.Remove(path)
}
