package server

import (
	"errors"
	"io/fs"
	"os"
	"reflect"

	"github.com/lockstep-kms/lockstep/server/config"
)

// loadConfig reads the configuration as a start does.
type loadConfig func() (config.Node, error)

// WatchConfig makes the node warn while its configuration file would not start it.
func (s *Server) WatchConfig(file string, load loadConfig) {
	if info, err := os.Stat(file); err == nil && info.Mode().IsRegular() { // A pipe can be read only once.
		s.node.watch.config.Store(&load)
		s.node.watch.wake()
	}
}

// checkRestart finds out whether the node would start again. The warning quotes nothing, even for the log, because a
// syntax error may quote a token.
func (w *problemWatcher) checkRestart() []warning {
	var err error
	cfg := w.node.cfg
	if load := w.config.Load(); load != nil {
		cfg, err = (*load)()
	}
	hasChanged := err != nil || !reflect.DeepEqual(cfg, w.node.cfg)
	isGone := errors.Is(err, fs.ErrNotExist)
	if isGone { // A wrapper may write the file for each start, and then delete it.
		cfg, err = w.node.cfg, nil
	}
	if err == nil {
		_, err = readFiles(cfg)
	}

	w.wouldNotStart.Store(err != nil)
	if (err == nil && !isGone) || !hasChanged { // Certificates have warnings of their own.
		return nil
	}
	return []warning{{text: "the configuration file would no longer start this node: do not restart it until " +
		"'lockstep server --config FILE --check' passes", urgent: true}}
}
