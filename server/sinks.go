package server

import (
	"crypto/tls"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/audit/sink"
	"github.com/lockstep-kms/lockstep/internal/platform"
	"github.com/lockstep-kms/lockstep/server/config"
)

func (s *Server) openAudit(cfg config.Node) (*audit.Log, error) {
	sinks, err := s.openSinks(cfg.Audit)
	if err == nil {
		o := audit.Options{Sinks: sinks, Require: cfg.Audit.Require, RequireFile: cfg.Audit.RequireFile,
			Timeout: cfg.Audit.Timeout, Node: cfg.Name, Logger: s.logs.Of("audit"),
			Observe: s.node.metrics.AuditWritten, BootID: s.hooks.BootID}
		if cfg.DataDir != "" {
			o.StateFile = filepath.Join(cfg.DataDir, "audit.state")
		}
		s.audit, err = audit.New(o)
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
			if opened[0], errs[0] = audit.Open("file:"+c.File, c.Timeout, s.fileOpener(c, c.File)); errs[0] != nil {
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
		return audit.OpenCopy("file:"+u.Path, c.Timeout, s.fileOpener(c, u.Path))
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
			next, err := renewSink(u, files, time.Now())
			if err != nil { // renewSinks reports this problem.
				return nil
			}
			files = next
			return files.syslogTLS()
		}
		// The sink does not connect until its first write.
		return sink.OpenSyslog(u, sink.SyslogOptions{Node: s.node.cfg.Name, Timeout: c.Timeout, TLS: files.syslogTLS(),
			Renewed: renewed, Dial: s.hooks.DialCollector}), nil
	})
}

func (s *Server) fileOpener(c config.Audit, path string) func() (audit.Sink, error) {
	return func() (audit.Sink, error) {
		if err := platform.MakeDirs(filepath.Dir(path)); err != nil {
			return nil, err
		}
		return audit.OpenOwnFile(path, audit.FileOptions{Fsync: c.Durability == "fsync", MaxSize: c.MaxSize,
			MaxAge: c.MaxAge, Retain: c.Retain, RetainSize: c.RetainSize, Compress: c.Compress, Node: s.node.cfg.Name,
			Logger: s.logs.Of("audit")})
	}
}

const (
	noAuditFileWarning = "no audit sink is a regular file, so records can be lost: copy the collected records to " +
		"a file and set audit.file to it, or accept the risk with audit.require_file: false"
	sharedSinkWarning = "an audit sink is not used, because it is another node's file: give each node its own " +
		"directory, and restart this node"
	besideWarning = "a configured audit file is another node's, so this node writes to its own file beside it: " +
		"put that file's path into audit.file or audit.sinks, and restart this node"
	syncWarning = "the audit log could not be synced in time, so this node refuses changes until a sync succeeds: " +
		"repair its disk, or raise audit.timeout"
	auditStateWarning = "the audit state cannot be saved, so a restart can reuse record numbers: free space in the " +
		"data directory, or repair its disk"
)

// auditWarnings returns the problems of the audit log that do not stop the node from serving.
func (n *node) auditWarnings() (all []warning) {
	stats := n.audit.Stats()
	if !stats.HasFile && n.cfg.Audit.RequireFile {
		all = append(all, warning{text: noAuditFileWarning})
	}
	for _, s := range stats.Sinks {
		if s.Beside != "" {
			all = append(all, warning{text: besideWarning, detail: s.Beside})
		}
		if errors.Is(s.LastError, audit.ErrShared) {
			all = append(all, warning{text: sharedSinkWarning, urgent: true, detail: s.LastError.Error()})
		}
	}
	if err := n.audit.SyncFailure(); err != nil {
		all = append(all, warning{text: syncWarning, urgent: true, detail: err.Error()})
	}
	if stats.StateError != nil {
		all = append(all, warning{text: auditStateWarning, urgent: true, detail: stats.StateError.Error()})
	}
	return all
}

// auditFailure gives the system's error while the audit log is blocked. Anyone may read it, so it names no file.
func (n *node) auditFailure() string {
	if !n.audit.Blocked() {
		return ""
	}

	var failures []string
	for _, s := range n.audit.Stats().Sinks {
		if errno, ok := errors.AsType[syscall.Errno](s.LastError); ok {
			kind, _, _ := strings.Cut(s.Name, ":")
			failures = append(failures, "an audit sink ("+kind+") fails with: "+errno.Error())
		}
	}
	return strings.Join(failures, ", and ")
}

// checkAuditFiles predicts the warnings or the error that a start would give for the audit files. It only reads them.
func checkAuditFiles(cfg config.Node) (warnings []string, err error) {
	paths := []string{cfg.Audit.File}
	for _, text := range cfg.Audit.Sinks {
		if u, err := sink.Parse(text); err == nil && u.Kind == sink.File {
			paths = append(paths, u.Path)
		}
	}
	files := 0
	var shared []error
	for i, path := range paths {
		// The standard streams of this command say nothing about those of the node.
		if path == "/dev/stdout" || path == "/dev/stderr" || audit.IsSpecialFile(path) {
			continue
		}
		own := audit.OwnPath(path, cfg.Name)
		switch err := audit.CheckOwner(own, cfg.Name); {
		case err == nil:
			files++
			if own != path {
				warnings = append(warnings, besideWarning+": "+own)
			}
		case i == 0:
			return nil, err
		default:
			shared = append(shared, err)
			warnings = append(warnings, "audit.sinks: a sink will not be used: "+err.Error())
		}
	}
	lacksFile := files == 0 && cfg.Audit.RequireFile
	if len(shared) > 0 && (lacksFile || 1+len(cfg.Audit.Sinks)-len(shared) < cfg.Audit.Require) {
		return nil, errors.Join(shared...)
	}
	if lacksFile {
		warnings = append(warnings, noAuditFileWarning)
	}
	return warnings, nil
}

// auditProblem returns the reason why this node is unfit to lead, or "". It is a callback in cluster.Config. A leader
// that cannot write audit records would reject every request.
func (n *node) auditProblem() string {
	if n.audit.Blocked() {
		return "this node cannot write its audit records"
	}
	// This reason expires, because only another change would show that the disk has recovered.
	if n.audit.RefusedChangeWithin(15*time.Second) && n.audit.SyncFailure() != nil {
		return "this node cannot sync its audit records"
	}
	return ""
}
