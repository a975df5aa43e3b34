package server

import (
	"crypto/sha256"
	"os"
	"reflect"

	"github.com/lockstep-kms/lockstep/server/config"
)

// configWatch finds out whether the configuration file would start the node again. Only the problemWatcher uses it.
type configWatch struct {
	file string
	load func() (config.Node, error)
	good [sha256.Size]byte // the hash of a content that gives the running configuration
}

// WatchConfig makes the node warn while its configuration file would not start it. The function load reads that file
// as a start does.
func (s *Server) WatchConfig(file string, load func() (config.Node, error)) {
	if info, err := os.Stat(file); err == nil && info.Mode().IsRegular() { // A pipe can be read only once.
		s.node.watch.config.Store(&configWatch{file: file, load: load})
	}
}

// warnings quotes nothing, even for the log, because a syntax error may quote a token.
func (c *configWatch) warnings(n *node) []warning {
	if c == nil {
		return nil
	}
	content, err := os.ReadFile(c.file)
	defer clear(content)
	if err == nil && sha256.Sum256(content) == c.good {
		return nil
	}

	cfg, err := c.load()
	if err == nil && reflect.DeepEqual(cfg, n.cfg) {
		c.good = sha256.Sum256(content)
	} else if err == nil {
		_, err = readUsableFiles(cfg)
	}
	if err == nil {
		return nil
	}
	return []warning{{text: "the configuration file would no longer start this node: do not restart it until " +
		"'lockstep server --config FILE --check' passes", urgent: true}}
}
