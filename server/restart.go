package server

import (
	"crypto/sha256"
	"os"
	"reflect"

	"github.com/lockstep-kms/lockstep/server/config"
)

// configWatch reads the configuration file again when it changes. Only the problemWatcher uses it.
type configWatch struct {
	file string
	load func() (config.Node, error)

	sum [sha256.Size]byte // of the last content that was valid
	cfg config.Node       // what that content gave
}

// WatchConfig makes the node warn while its configuration file would not start it. The function load reads that file
// as a start does.
func (s *Server) WatchConfig(file string, load func() (config.Node, error)) {
	if info, err := os.Stat(file); err == nil && info.Mode().IsRegular() { // A pipe can be read only once.
		s.node.watch.config.Store(&configWatch{file: file, load: load})
		s.node.watch.wake()
	}
}

func (c *configWatch) current() (_ config.Node, err error) {
	content, err := os.ReadFile(c.file)
	defer clear(content)
	if sum := sha256.Sum256(content); err == nil && sum != c.sum {
		c.sum = [sha256.Size]byte{}
		if c.cfg, err = c.load(); err == nil {
			c.sum = sum
		}
	}
	return c.cfg, err
}

// checkRestart finds out whether the node would start again. The warning quotes nothing, even for the log, because a
// syntax error may quote a token.
func (w *problemWatcher) checkRestart() []warning {
	var err error
	cfg := w.node.cfg
	if c := w.config.Load(); c != nil {
		cfg, err = c.current()
	}
	hasChanged := err != nil || !reflect.DeepEqual(cfg, w.node.cfg)
	if err == nil {
		_, err = readFiles(cfg)
	}

	w.wouldNotStart.Store(err != nil)
	if err == nil || !hasChanged { // Certificates have warnings of their own.
		return nil
	}
	return []warning{{text: "the configuration file would no longer start this node: do not restart it until " +
		"'lockstep server --config FILE --check' passes", urgent: true}}
}
