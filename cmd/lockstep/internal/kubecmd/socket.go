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

// maxSocketPath is Linux's limit.
const maxSocketPath = 107

// listen makes the socket. Whoever can connect can decrypt, so its mode is the plugin's access control.
func listen(path string) (net.Listener, error) {
	path = strings.TrimPrefix(path, "unix://") // as the API server's configuration spells it
	switch {
	case path == "" || strings.HasPrefix(strings.TrimPrefix(path, "/"), "@"):
		return nil, cli.Misuse("--socket must be a file: any process on the host could decrypt through an abstract socket")
	case len(path) > maxSocketPath:
		return nil, cli.Misuse("--socket has %d bytes, and a socket's path can have %d", len(path), maxSocketPath)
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

// removeStale removes the socket of a plugin that was killed, and nothing else.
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
	conn, err := net.DialTimeout("unix", path, defaultPatience)
	if err == nil {
		conn.Close()
		return fmt.Errorf("another process is listening on %s: stop it, or choose another --socket", path)
	}
	if !errors.Is(err, syscall.ECONNREFUSED) {
		return err
	}
	return os.Remove(path)
}
