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
)

const momentLimit = time.Second // for an ending to find its moment

// machine is a chaos.Machine. Its disk is faulty only while the node runs, so that the run can change the files in between.
type machine struct {
	number   int
	programs Programs
	host     *netns.Host
	logs     *log.Logger
	answered chan struct{}
	running  sync.WaitGroup
	logged   atomic.Value // string: the first panic; not under mu, which must not hold up a node that logs

	mu     sync.Mutex // guards the rest
	disk   *disk
	state  chaos.Disk // of the disk while a node runs
	node   *node      // nil when down
	why    string
	broken error // what went wrong in the background
}

// node is a process, and what was done to end it.
type node struct {
	*os.Process
	stopped, killed bool
	how             chaos.Ending // if killed
}

func (m *machine) Dir() string  { return m.disk.dir }
func (m *machine) Reset() error { return m.host.Reset() }

func (m *machine) Addrs() (api, peer string) {
	return fmt.Sprintf("https://%s:8200", m.host.IP), fmt.Sprintf("%s:8201", m.host.IP)
}

// Clock is unsupported: time namespaces have no wall clock and no rate, and Go does not read clocks through a C library that could lie.
func (m *machine) Clock(time.Duration, int) error { return errors.ErrUnsupported }

func (m *machine) Start(flags map[string]string, release int) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.node != nil || m.broken != nil {
		return cmp.Or(m.broken, errors.New("the node runs already"))
	}
	program := m.programs.Current
	if release < chaos.ThisRelease {
		program = m.programs.Earlier[release-1]
	}
	cmd := exec.Command(program, "server")
	for name, value := range flags {
		cmd.Args = append(cmd.Args, "--"+name+"="+value)
	}
	cmd.Env = []string{}                                  // no LOCKSTEP_ variables of whoever runs this
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // nor the terminal's signals
	// No power cut may take back what the run did to the files.
	if err := errors.Join(m.disk.sync(), m.disk.set(m.state)); err != nil {
		return err
	}
	said, err := cmd.StderrPipe()
	if err == nil {
		err = m.host.Start(cmd)
	}
	if err != nil {
		return errors.Join(err, m.disk.set(chaos.DiskWell))
	}
	m.node, m.why = &node{Process: cmd.Process}, ""
	m.running.Go(func() { m.attend(cmd, said) })
	return nil
}

// attend waits for the end of the node, and leaves the disk as that ending does.
func (m *machine) attend(cmd *exec.Cmd, said io.Reader) {
	last, crashed := m.lastWords(said)
	_ = cmd.Wait() // ProcessState tells
	m.mu.Lock()
	defer m.mu.Unlock()
	if crashed || !m.node.stopped && !m.node.killed {
		m.why = fmt.Sprintf("%s (%s)", last, cmd.ProcessState)
	}
	if how := m.node.how; how == chaos.PowerCut || how == chaos.TornWrite {
		m.broken = errors.Join(m.broken, m.disk.cutPower(how == chaos.TornWrite))
	}
	m.node, m.broken = nil, errors.Join(m.broken, m.disk.set(chaos.DiskWell))
}

// lastWords passes a node's messages on to the logs. It returns the last one, or the beginning of the runtime's report of a crash.
func (m *machine) lastWords(said io.Reader) (last string, crashed bool) {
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
		case !strings.HasPrefix(last, "lockstep: "): // the program's error may overtake its log
			last = line
		}
		if chaos.TellsOfPanic(line) {
			m.logged.CompareAndSwap(nil, line)
		}
		m.logs.Printf("machine %d: %s", m.number, line)
	}
}

func (m *machine) Panic() string {
	line, _ := m.logged.Load().(string)
	return line
}

func (m *machine) Down() (bool, string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.node == nil, m.why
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
			defer watch.Close() // after the kill, since it takes milliseconds
			_ = watch.SetReadDeadline(time.Now().Add(momentLimit))
			_, _ = watch.Read(make([]byte, 4096)) // a write, or time is up
			m.killIfStill(n, how)
		})
	case how == chaos.KillAtAnswer:
		m.running.Go(func() {
			select {
			case <-m.answered:
			case <-time.After(momentLimit):
			}
			m.killIfStill(n, how)
		})
	default:
		return m.kill(how)
	}
	return nil
}

func (m *machine) killIfStill(n *node, how chaos.Ending) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.node == n {
		m.broken = errors.Join(m.broken, m.kill(how))
	}
}

// kill kills the node, which runs; mu is held.
func (m *machine) kill(how chaos.Ending) error {
	if !m.node.killed {
		m.node.killed, m.node.how = true, how
	}
	return errors.Join(m.signal(syscall.SIGKILL), m.disk.release())
}

func (m *machine) Freeze(frozen bool) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if frozen {
		return m.signal(syscall.SIGSTOP)
	}
	return m.signal(syscall.SIGCONT)
}

// signal signals the node, if it runs; mu is held.
func (m *machine) signal(s syscall.Signal) error {
	if m.node == nil {
		return nil
	}
	if err := m.node.Signal(s); !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	return nil
}

// Disk kills the node at the end of DiskFailing: an ext4 that has failed works again only when it is mounted anew.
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
	return errors.Join(m.broken, m.disk.root.Close())
}
