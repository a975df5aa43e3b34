package config

import (
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/internal/hung"
	"github.com/lockstep-kms/lockstep/server/settings"
)

// load fills c from the file at path, the environment and the flags, and applies base_dir. A relative path in a
// variable or a flag begins in the working directory, as it does for any program.
func (c *Node) load(path string, lookupEnv func(string) (string, bool), flags map[string]string) error {
	if err := settings.Load(c, path, func(string) (string, bool) { return "", false }, nil); err != nil {
		return err
	}
	// A variable or a flag may set base_dir too, so it is looked up before the file's paths are resolved.
	var given Node
	if err := settings.Load(&given, "", lookupEnv, flags); err != nil {
		return err
	}
	base := given.BaseDir
	if base == "" {
		base = below(filepath.Dir(path), c.BaseDir)
	}
	if base != "" {
		for _, p := range []*string{&c.DataDir, &c.Audit.File, &c.APITLS.CAFile, &c.APITLS.CertFile, &c.APITLS.KeyFile,
			&c.PeerTLS.CAFile, &c.PeerTLS.CertFile, &c.PeerTLS.KeyFile,
			&c.KMIPTLS.CAFile, &c.KMIPTLS.CertFile, &c.KMIPTLS.KeyFile,
			&c.KeyStoreCAFile, &c.KeyStoreCertFile, &c.KeyStoreKeyFile} {
			*p = below(base, *p)
		}
	}
	return settings.Load(c, "", lookupEnv, flags)
}

// below joins dir and a relative path. It returns an empty or absolute path unchanged.
func below(dir, path string) string {
	if path == "" || filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(dir, path)
}

// isInsideDir reports whether path is dir or lies below it, after both are made absolute and their symbolic links are
// resolved.
func isInsideDir(dir, path string) bool {
	dir, path = resolvePath(dir), resolvePath(path)
	if !strings.EqualFold(filepath.VolumeName(dir), filepath.VolumeName(path)) {
		return false
	}
	rel, err := filepath.Rel(dir, path)
	return err != nil || rel != ".." && !strings.HasPrefix(rel, ".."+string(filepath.Separator))
}

const (
	maxSymlinks    = 40
	resolveTimeout = time.Second // limits the wait for a file system that hangs
)

// evalSymlinks is a variable so that tests can fake a hung mount.
var evalSymlinks = filepath.EvalSymlinks

// resolvePath makes path absolute and resolves its symbolic links. Components that do not exist yet are kept as
// written, below the resolved parent. If the file system does not respond in time, path is returned unchanged.
func resolvePath(path string) string {
	resolved, err := hung.Within(resolveTimeout, nil, func() (string, error) {
		return followSymlinks(path, maxSymlinks), nil
	})
	if err != nil {
		return path
	}
	return resolved
}

func followSymlinks(path string, links int) string {
	abs, err := filepath.Abs(path)
	if err != nil {
		return filepath.Clean(path) // Abs fails only if the working directory is unknown.
	}
	if real, err := evalSymlinks(abs); err == nil {
		return real
	}
	parent, name := filepath.Split(abs)
	if name == "" {
		return abs
	}
	parent = followSymlinks(parent, links)
	target, err := os.Readlink(filepath.Join(parent, name)) // The name may be a link whose target does not exist yet.
	switch {
	case err != nil || links == 0:
		return filepath.Join(parent, name)
	case filepath.IsAbs(target):
		return followSymlinks(target, links-1)
	default:
		return followSymlinks(filepath.Join(parent, target), links-1)
	}
}
