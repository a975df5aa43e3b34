package server

import (
	"crypto/tls"
	"errors"
	"fmt"
	"path/filepath"
	"sync"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/audit/sink"
	"github.com/lockstep-kms/lockstep/internal/platform"
	"github.com/lockstep-kms/lockstep/server/config"
)

func (s *Server) openAudit(cfg config.Node) (*audit.Log, error) {
	sinks, err := s.openSinks(cfg.Audit)
	if err == nil {
		s.audit, err = audit.New(audit.Options{Sinks: sinks, Require: cfg.Audit.Require, Timeout: cfg.Audit.Timeout, Node: cfg.Name, Logger: s.logs.Of("audit"),
			Observe: s.node.metrics.AuditWritten})
	}
	if err != nil {
		for _, opened := range sinks {
			opened.Close()
		}
		return nil, err
	}
	s.node.audit = s.audit
	s.closeOnShutdown("audit", s.audit.Close)
	return s.audit, nil
}

// openSinks opens all configured sinks concurrently. A sink that hangs blocks neither the other sinks nor the node's
// start; it is returned as an audit.Opening, a placeholder for a sink that is still being opened. On error, the sinks
// that did open are returned too, and the caller must close them.
func (s *Server) openSinks(c config.Audit) (sinks []audit.Sink, err error) {
	opened, errs := make([]audit.Sink, 1+len(c.Sinks)), make([]error, 1+len(c.Sinks))
	var opening sync.WaitGroup
	if c.File != "" {
		opening.Go(func() {
			if opened[0], errs[0] = s.openAuditFile(c, c.File); errs[0] != nil {
				errs[0] = fmt.Errorf("audit.file: %w", errs[0])
			}
		})
	}
	for i, text := range c.Sinks {
		opening.Go(func() {
			if opened[1+i], errs[1+i] = s.openSink(c, text); errs[1+i] != nil {
				errs[1+i] = fmt.Errorf("audit.sinks: %s: %w", text, errs[1+i])
			}
		})
	}
	opening.Wait()
	for i, one := range opened {
		if one != nil && errs[i] == nil {
			sinks = append(sinks, one)
		}
	}
	return sinks, errors.Join(errs...)
}

func (s *Server) openSink(c config.Audit, text string) (audit.Sink, error) {
	u, err := sink.Parse(text)
	if err != nil {
		return nil, err
	}
	if u.Kind == sink.File {
		return s.openAuditFile(c, u.Path)
	}
	return audit.Open(u.String(), c.Timeout, func() (audit.Sink, error) {
		if u.Kind == sink.Stdout {
			return sink.OpenStdout()
		}
		files, err := readCredentials(sinkTLSFiles(u))
		if err != nil {
			return nil, err
		}
		renewed := func() *tls.Config {
			files, err := readCredentials(sinkTLSFiles(u))
			if err != nil || files.incompleteErr != nil { // renewSinks reports this problem.
				return nil
			}
			return files.syslogTLS()
		}
		// The sink does not connect until its first write.
		return sink.OpenSyslog(u, sink.SyslogOptions{Node: s.node.cfg.Name, Timeout: c.Timeout, TLS: files.syslogTLS(),
			Renewed: renewed, Dial: s.dialCollector}), nil
	})
}

func (s *Server) openAuditFile(c config.Audit, path string) (audit.Sink, error) {
	return audit.Open("file:"+path, c.Timeout, func() (audit.Sink, error) {
		if err := platform.MakeDirs(filepath.Dir(path)); err != nil {
			return nil, err
		}
		return audit.OpenFile(path, audit.FileOptions{Fsync: c.Durability == "fsync", MaxSize: c.MaxSize, MaxAge: c.MaxAge,
			Retain: c.Retain, RetainSize: c.RetainSize, Compress: c.Compress, Logger: s.logs.Of("audit")})
	})
}

// auditProblem returns the reason why this node is unfit to lead, or "". It is a callback in cluster.Config. A leader
// that cannot write audit records would reject every request.
func (n *node) auditProblem() string {
	if n.audit.Blocked() {
		return "this node cannot write its audit records"
	}
	return ""
}
