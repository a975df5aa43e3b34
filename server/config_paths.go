package server

import (
	"path/filepath"

	"github.com/lockstep-kms/lockstep/server/settings"
)

// load fills c from the file at path, the environment and the flags, and applies base_dir. A relative path in a
// variable or a flag begins in the working directory, as it does for any program.
func (c *Config) load(path string, lookupEnv func(string) (string, bool), flags map[string]string) error {
	if err := settings.Load(c, path, func(string) (string, bool) { return "", false }, nil); err != nil {
		return err
	}
	// A variable or a flag may set base_dir too, so it is looked up before the file's paths are resolved.
	var given Config
	if err := settings.Load(&given, "", lookupEnv, flags); err != nil {
		return err
	}
	base := given.BaseDir
	if base == "" {
		base = below(filepath.Dir(path), c.BaseDir)
	}
	if base != "" {
		for _, p := range []*string{&c.DataDir, &c.Audit.File, &c.APITLS.CAFile, &c.APITLS.CertFile, &c.APITLS.KeyFile,
			&c.PeerTLS.CAFile, &c.PeerTLS.CertFile, &c.PeerTLS.KeyFile, &c.KeyStoreCAFile} {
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
