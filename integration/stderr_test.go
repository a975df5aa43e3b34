//go:build linux

package integration

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/config"
)

// TestNobodyReadsStandardError runs nodes that log everything to pipes whose readers first do not read and then go
// away. Keys can be created throughout, no node exits, and the lines that can still be delivered arrive.
func TestNobodyReadsStandardError(t *testing.T) {
	t.Parallel()
	const pipeName = "stderr.pipe"
	script := filepath.Join(t.TempDir(), "node") // called as: server --config DIR/config.yaml
	text := fmt.Sprintf("#!/bin/sh\nexec '%s' \"$@\" 2>\"$(dirname \"$3\")/%s\"\n", testcluster.Binary(t), pipeName)
	if err := os.WriteFile(script, []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
	pipes := make([]*os.File, 3)
	c := testcluster.Start(t, testcluster.Options{Processes: true, Binary: script,
		Config: func(i int, c *config.Node) {
			c.Log.Level = "debug"
			path := filepath.Join(filepath.Dir(c.Audit.File), pipeName)
			err := syscall.Mkfifo(path, 0o600)
			if err == nil {
				pipes[i], err = os.OpenFile(path, os.O_RDWR, 0) // a reader that does not read
			}
			if err == nil {
				err = setPipeSize(pipes[i], 4096) // less than a node logs at startup
			}
			if err != nil {
				t.Fatal(err)
			}
		}})
	create := func(when string) {
		t.Helper()
		for i := range 20 {
			createKey(t, c.Leader().Client(), fmt.Sprint(when, " ", i))
		}
		for _, n := range c.Nodes {
			if !n.Running() {
				t.Fatalf("%s, %s: %v", n.Name, when, n.Err())
			}
		}
	}
	create("while nobody reads")
	kept := slices.Index(c.Nodes, c.Followers()[0]) // This node's log is read at the end.
	for i, p := range pipes {
		if i == kept {
			continue
		}
		if err := p.Close(); err != nil {
			t.Fatal(err)
		}
	}
	create("when the readers have gone")
	leader := c.Nodes[(kept+1)%len(c.Nodes)]
	c.Eventually(time.Minute, leader.Name+" leads", func(ctx context.Context) error {
		_, err := leader.Client().TransferLeadership(ctx, &kms.TransferLeadershipRequest{Name: leader.Name})
		if h, failed := leader.Client().Health(ctx); err == nil && failed == nil && !h.Leader {
			err = errNotYet
		}
		return err
	})
	if err := leader.Stop(); err != nil { // This makes the other nodes log a lot.
		t.Errorf("%s: %v", leader.Name, err)
	}
	for i, n := range c.Nodes {
		if n == leader || i == kept {
			continue
		}
		at := n.Client()
		c.Eventually(time.Minute, n.Name+" counts lost lines", func(ctx context.Context) error {
			text, err := at.Metrics(ctx, "")
			if err != nil {
				return err
			}
			if f := parseMetrics(t, text)["lockstep_stderr_lost_lines_total"]; f == nil || f.Metric[0].GetCounter().GetValue() == 0 {
				return errors.New("none")
			}
			return nil
		})
	}
	createKey(t, c.Leader().Client(), "by the next leader")
	read := make(chan string, 1)
	go func() {
		all, _ := io.ReadAll(pipes[kept])
		read <- string(all)
	}()
	c.Stop()
	// There will be no EOF, because this descriptor is also a writer.
	pipes[kept].SetReadDeadline(time.Now().Add(time.Second))
	if all := <-read; !strings.Contains(all, "msg=stopping") || !strings.Contains(all, "msg=\"the node is up\"") {
		t.Errorf("without the first line or the last:\n%s", all)
	}
}

// setPipeSize sets the capacity of a pipe. It avoids Fd, which would disable the pipe's deadlines.
func setPipeSize(p *os.File, size int) error {
	raw, err := p.SyscallConn()
	if err == nil {
		if failed := raw.Control(func(fd uintptr) { _, err = unix.FcntlInt(fd, unix.F_SETPIPE_SZ, size) }); failed != nil {
			return failed
		}
	}
	return err
}
