//go:build linux

package processes

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/lockstep-kms/lockstep/integration/chaos"
	"github.com/lockstep-kms/lockstep/integration/netns"
	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
)

const triggerTimeout = time.Second // how long TornWrite waits for a write, and KillAtAnswer for a response

// machine is a chaos.Machine. Its disk is faulty only while the node runs, so that the run can change the files while
// the node is down.
type machine struct {
	number   int
	programs Programs
	host     *netns.Host
	logs     *log.Logger
	answered chan struct{}
	running  sync.WaitGroup
	// firstPanic holds the first log line that mentions a panic, as a string. It is not guarded by mu: if the goroutine
	// that reads the node's log waited for mu, the node's logging would block.
	firstPanic atomic.Value

	mu            sync.Mutex // guards the fields below
	disk          *disk
	state         chaos.Disk // the disk's state while a node runs
	node          *node      // nil when down
	exitReason    string
	backgroundErr error // errors from background goroutines
}

// node is a running process, and records how it was told to end.
type node struct {
	*os.Process
	stopped, killed bool
	how             chaos.Ending // valid only if killed is true
}

func (m *machine) Dir() string  { return m.disk.dir }
func (m *machine) Reset() error { return m.host.Reset() }

func (m *machine) Addrs() (api, peer string) {
	return fmt.Sprintf("https://%s:8200", m.host.IP), fmt.Sprintf("%s:8201", m.host.IP)
}

// Clock is unsupported. Time namespaces cannot change the wall clock or a clock's rate, and Go does not read clocks
// through a C library that could be intercepted.
func (m *machine) Clock(time.Duration, int) error { return errors.ErrUnsupported }

func (m *machine) Start(flags map[string]string, previous bool) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.node != nil || m.backgroundErr != nil {
		return cmp.Or(m.backgroundErr, errors.New("the node runs already"))
	}
	program := m.programs.Current
	if previous {
		program = m.programs.Previous
	}
	cmd := exec.Command(program, launch.ServerArgs(flags)...)
	cmd.Env = []string{}                                  // Do not inherit the caller's LOCKSTEP_ variables.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Keep the terminal's signals away from the node.
	// Sync first, so that a power cut cannot undo the run's own changes to the files.
	if err := errors.Join(m.disk.sync(), m.disk.set(m.state)); err != nil {
		return err
	}
	said, err := cmd.StderrPipe()
	if err == nil {
		err = m.host.Start(cmd)
	}
	if err != nil {
		return errors.Join(err, m.disk.set(chaos.DiskHealthy))
	}
	m.node, m.exitReason = &node{Process: cmd.Process}, ""
	m.running.Go(func() { m.waitForExit(cmd, said) })
	return nil
}

// waitForExit waits for the node to exit. If the node was ended by a simulated power cut, it then discards the disk's
// unsynced data. Finally it clears the disk's faults.
func (m *machine) waitForExit(cmd *exec.Cmd, said io.Reader) {
	last, crashed := m.forwardLogs(said)
	_ = cmd.Wait() // The result is read from ProcessState.
	m.mu.Lock()
	defer m.mu.Unlock()
	if crashed || !m.node.stopped && !m.node.killed {
		m.exitReason = fmt.Sprintf("%s (%s)", last, cmd.ProcessState)
	}
	if how := m.node.how; how == chaos.PowerCut || how == chaos.TornWrite {
		m.backgroundErr = errors.Join(m.backgroundErr, m.disk.cutPower(how == chaos.TornWrite))
	}
	m.node, m.backgroundErr = nil, errors.Join(m.backgroundErr, m.disk.set(chaos.DiskHealthy))
}

// forwardLogs copies a node's messages to the logs. It returns the last message or, after a crash, the beginning of the
// runtime's crash report.
func (m *machine) forwardLogs(said io.Reader) (last string, crashed bool) {
	const most = 4096
	for lines := bufio.NewReader(said); ; {
		line, _ := lines.ReadString('\n')
		switch {
		case line == "":
			return strings.TrimSpace(last), crashed
		case crashed:
			if len(last) < most {
				last += line
			}
		case strings.HasPrefix(line, "panic: "), strings.HasPrefix(line, "fatal error: "):
			last, crashed = line, true
		case !strings.HasPrefix(last, "lockstep: "):
			// Keep a line that starts with "lockstep: ". It is the program's final error, but log lines may follow it.
			last = line
		}
		if chaos.MentionsPanic(line) {
			m.firstPanic.CompareAndSwap(nil, line)
		}
		m.logs.Printf("machine %d: %s", m.number, line)
	}
}

func (m *machine) Panic() string {
	line, _ := m.firstPanic.Load().(string)
	return line
}

func (m *machine) Down() (bool, string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.node == nil, m.exitReason
}

func (m *machine) End(how chaos.Ending) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch n := m.node; {
	case n == nil:
	case how == chaos.Stop:
		n.stopped = true
		return errors.Join(m.signal(syscall.SIGTERM), m.signal(syscall.SIGCONT))
	case how == chaos.TornWrite:
		watch, err := m.disk.watch()
		if err != nil {
			return err
		}
		m.running.Go(func() {
			defer watch.Close() // Close only after the kill, because closing takes milliseconds.
			_ = watch.SetReadDeadline(time.Now().Add(triggerTimeout))
			_, _ = watch.Read(make([]byte, 4096)) // Read returns at the first write or at the deadline.
			m.killIfStillRunning(n, how)
		})
	case how == chaos.KillAtAnswer:
		m.running.Go(func() {
			select {
			case <-m.answered:
			case <-time.After(triggerTimeout):
			}
			m.killIfStillRunning(n, how)
		})
	default:
		return m.kill(how)
	}
	return nil
}

func (m *machine) killIfStillRunning(n *node, how chaos.Ending) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.node == n {
		m.backgroundErr = errors.Join(m.backgroundErr, m.kill(how))
	}
}

// kill kills the node, which must be running. The caller must hold mu.
func (m *machine) kill(how chaos.Ending) error {
	if !m.node.killed {
		m.node.killed, m.node.how = true, how
	}
	return errors.Join(m.signal(syscall.SIGKILL), m.disk.unblockWrites())
}

func (m *machine) Freeze(frozen bool) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if frozen {
		return m.signal(syscall.SIGSTOP)
	}
	return m.signal(syscall.SIGCONT)
}

// signal sends a signal to the node if it is running. The caller must hold mu.
func (m *machine) signal(s syscall.Signal) error {
	if m.node == nil {
		return nil
	}
	if err := m.node.Signal(s); !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	return nil
}

// Disk sets the disk's state. Leaving DiskFailing kills the node, because a failed ext4 file system works again only
// after it is remounted.
func (m *machine) Disk(d chaos.Disk) error {
	if m.state == chaos.DiskFailing && d != m.state {
		if err := m.halt(); err != nil {
			return err
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.state = d; m.node == nil || m.node.killed {
		return nil
	}
	return m.disk.set(d)
}

func (m *machine) Image() (chaos.Files, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.disk.snapshot()
}

func (m *machine) halt() error {
	err := m.End(chaos.Kill)
	if err == nil {
		m.running.Wait()
	}
	return err
}

func (m *machine) close() error {
	if err := m.halt(); err != nil {
		return err
	}
	return errors.Join(m.backgroundErr, m.disk.root.Close())
}
