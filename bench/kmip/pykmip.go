package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/lockstep-kms/lockstep/bench/lab"
	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
)

// startPyKMIP starts PyKMIP's server for the client whose files are in dir, and points l at it.
func startPyKMIP(ctx context.Context, dir string, o options, cert lab.Certificate, l *lab.Load) (func(), error) {
	port, config := o.basePort+400, filepath.Join(dir, "pykmip.conf")
	err := os.WriteFile(config, fmt.Appendf(nil, `[server]
hostname=127.0.0.1
port=%d
certificate_path=%s
key_path=%s
auth_suite=TLS1.2
ca_path=%[4]s/client/cert.pem
policy_path=%[4]s/client
database_path=%[4]s/pykmip.db
`, port, cert.CertFile, cert.KeyFile, dir), 0o600)
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(o.pykmip, "--config_path", config, "--log_path", filepath.Join(dir, "pykmip.log"))
	cmd.Env = append(os.Environ(), "PYTHONWARNINGS=ignore")
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // The server has two children, which must end with it.
	p, err := launch.Start(cmd)
	if err != nil {
		return nil, err
	}
	stop := func() {
		_ = syscall.Kill(-p.PID(), syscall.SIGKILL) // This fails only if all of them have ended.
		lab.Stop(p)
	}
	l.Address = fmt.Sprint("127.0.0.1:", port)
	l.PIDs = []int{p.PID()}
	l.TLS = l.TLS.Clone()
	l.TLS.RootCAs = cert.Client.RootCAs
	if gaveUp := p.Await(ctx, time.Minute, func() bool {
		*l, err = getting(*l)
		return err == nil
	}); gaveUp != nil {
		stop()
		return nil, errors.Join(gaveUp, err)
	}
	return stop, nil
}
