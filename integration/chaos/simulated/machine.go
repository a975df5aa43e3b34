package simulated

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"math/rand/v2"
	"net"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/integration/chaos"
	"github.com/lockstep-kms/lockstep/server"
	"github.com/lockstep-kms/lockstep/server/cluster"
	"github.com/lockstep-kms/lockstep/server/cluster/rafttest"
	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/storage"
)

// machine implements chaos.Machine.
type machine struct {
	world *world
	host  string
	dir   string
	clock clock
	bare  atomic.Pointer[chaos.BareNode] // nil unless a bare node runs

	// mu guards the fields below and the fields of the process. It is held during each write to the Raft log, but never
	// while waiting.
	mu         sync.Mutex
	rng        *rand.Rand
	process    *process // nil while the node is down
	exitReason string
	firstPanic string // the first panic in the node's log
	disk       chaos.Disk
	writeTime  time.Duration // added to each write to the Raft log
	frozen     bool
	changed    chan struct{} // closed and replaced when blocked writes should check the state again

	collector  collector
	auditDisks map[string]auditDisk // by directory
	auditTruth chaos.AuditTruth     // without the collector's part
	auditState []byte               // auditStateFile as the last process left it
	boots      atomic.Int32
}

// process is one run of a node, from its start to its exit. Goroutines cannot be killed, so a kill is simulated. The
// network and the disk start ignoring the node's goroutines, and the files are copied as they are at that moment. The
// copy is restored once the server has closed.
type process struct {
	*machine
	stop, stopNow    context.CancelFunc
	probe            *rafttest.Probe // nil for a command that works on the files
	stopped          bool
	filesAtDeath     chaos.Files // the files at the moment of death; nil while the process is alive
	pendingEnding    chaos.Ending
	eventsUntilDeath int // writes or responses left until the process dies; 0 if no death is pending
	cache            cache
	stores           []*store
}

func (m *machine) Dir() string { return m.dir }

func (m *machine) Addrs() (api, peer string) { return "http://" + m.host + ":8200", m.host + ":8300" }

func (m *machine) Start(flags map[string]string, previous bool) error {
	cfg, err := config.Load("", func(string) (string, bool) { return "", false }, flags)
	if err != nil {
		return err
	}
	running, stop := context.WithCancel(context.Background())
	patient, hurry := context.WithCancel(context.Background())
	p := &process{machine: m, stop: stop, stopNow: hurry, cache: newCache(m.dir),
		probe: m.world.monitor.Probe(cfg.Name)}
	m.change(func() {
		m.process, m.exitReason, m.frozen = p, "", false
		m.auditTruth.StateDamaged = m.auditTruth.StateDamaged || !bytes.Equal(m.auditState, readAuditState(m.dir))
	})
	m.world.net.Revive(m.host)
	processes.Store(m.dir, p)
	seams := p.testHooks(cfg, previous)
	go func() {
		for {
			err := p.run(running, patient, cfg, seams)
			seams.APIListener.Close()
			seams.PeerListener.Close()
			if seams.KMIPListener != nil {
				seams.KMIPListener.Close()
			}
			seams.VaultListener.Close()
			if !errors.Is(err, server.ErrRestart) || !p.restart(cfg.Name) {
				p.exit(err)
				return
			}
			seams = p.testHooks(cfg, previous)
		}
	}()
	return nil
}

// restart prepares the process to run a new node, as 'lockstep server' does in a rejoin. It returns false if the
// process is ending.
func (p *process) restart(name string) (goesOn bool) {
	p.change(func() {
		goesOn = !p.stopped
		if goesOn {
			p.probe = p.world.monitor.Probe(name)
		}
	})
	return goesOn
}

// run runs the node until running ends. Once patient ends too, the node does not wait for its requests.
func (p *process) run(running, patient context.Context, cfg config.Node, hooks server.TestHooks) error {
	if p.world.bare {
		return p.runBare(running, cfg, hooks)
	}
	s, err := server.New(cfg, hooks)
	if err != nil {
		return err
	}
	context.AfterFunc(patient, s.StopNow)
	return s.Run(running)
}

func (p *process) testHooks(cfg config.Node, previous bool) server.TestHooks {
	network := p.world.net
	s := server.TestHooks{
		SharesProcess: true,

		Version: "new", Logger: slog.New(slog.NewTextHandler(p, &slog.HandlerOptions{ReplaceAttr: withoutTime})), Clock: &p.clock,
		APIListener: apiListener{network.Listen(cfg.APIListen), p}, PeerListener: network.Listen(cfg.PeerListen),
		VaultListener: apiListener{network.Listen(p.host + chaos.VaultPort), p},

		Dial:  func(ctx context.Context, addr string) (net.Conn, error) { return network.Dial(ctx, p.host, addr) },
		Log:   storage.LogOptions{Wrap: p.wrap, Free: p.freeBytes},
		Probe: p.probe, Intercept: p.probe.Intercept, DialCollector: p.dialCollector, Applied: p.world.noteApplied,
		BootID: fmt.Sprint("boot-", p.boots.Load()),
		Timing: func(t *cluster.Timing) { // Shorten the waits, because idle simulated time also costs CPU time.
			t.Contact, t.PromotionDelay, t.Schedule, t.SettleDelay = 2*time.Second, time.Second, time.Second/2,
				time.Second
			// World.Skip advances the clocks by days at once, which must not count as a stall.
			t.MaxLeaderPause = math.MaxInt64
			t.EntriesPerAppend = p.world.entriesPerAppend
		},
	}
	if cfg.KMIPListen != "" {
		s.KMIPListener = apiListener{network.Listen(cfg.KMIPListen), p}
	}
	if previous {
		s.Version, s.Level = "old", chaos.PreviousLevel
	}
	return s
}

func withoutTime(_ []string, a slog.Attr) slog.Attr {
	if a.Key == slog.TimeKey {
		return slog.Attr{}
	}
	return a
}

// Write receives one line of the node's log.
func (p *process) Write(line []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.filesAtDeath != nil {
		return len(line), nil
	}
	if p.firstPanic == "" && chaos.MentionsPanic(string(line)) {
		p.firstPanic = string(line)
	}
	fmt.Fprintf(p.world.trace, "%8.4f   %s", time.Since(p.world.startTime).Seconds(), line)
	return len(line), nil
}

// exit cleans up after a process that has ended, as the kernel would.
func (p *process) exit(err error) {
	p.change(func() {
		if err != nil && !p.stopped {
			p.exitReason = err.Error()
		}
		for _, s := range p.stores {
			s.Close() // A node that exits during a hanging write does not close its Raft log itself.
		}
		if p.filesAtDeath != nil {
			must(p.filesAtDeath.Put(p.dir))
		}
		if p.probe != nil {
			p.auditState = readAuditState(p.dir)
		}
		p.world.net.Crash(p.host)
		p.cache.close()
		processes.Delete(p.dir)
		p.filesAtDeath, p.machine.process = chaos.Files{}, nil
	})
}

// must panics on an error. It is used only for the simulation's own file operations.
func must(err error) {
	if err != nil {
		panic(err)
	}
}

func (m *machine) change(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
	m.wake()
}

func (m *machine) wake() {
	close(m.changed)
	m.changed = make(chan struct{})
}

func (m *machine) Down() (bool, string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.process == nil, m.exitReason
}

func (m *machine) Panic() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.firstPanic
}

func (m *machine) End(how chaos.Ending) error {
	err := m.Freeze(false)
	m.change(func() {
		switch p := m.process; {
		case p == nil:
		case how == chaos.Stop:
			p.stopped = true
			p.stop()
		case how == chaos.Kill, how == chaos.PowerCut:
			p.die(how)
		default:
			p.pendingEnding, p.eventsUntilDeath = how, 1+m.rng.IntN(3)
			time.AfterFunc(time.Second, func() { m.change(func() { p.die(how) }) })
		}
	})
	return err
}

// countDownToDeath counts one of the writes or responses at which trap ends a process. It reports whether the process
// is due to die at this event. The caller holds mu.
func (p *process) countDownToDeath(trap chaos.Ending) bool {
	if p.pendingEnding != trap || p.eventsUntilDeath == 0 {
		return false
	}
	p.eventsUntilDeath--
	return p.eventsUntilDeath == 0
}

// die kills the process immediately. The caller holds mu.
func (p *process) die(how chaos.Ending) {
	if p.filesAtDeath != nil {
		return
	}
	powerless := how == chaos.PowerCut || how == chaos.TornWrite
	p.world.net.Silence(p.host, powerless) // After a power cut, no kernel is left to reset the connections.
	p.world.net.Crash(p.host)
	var err error
	p.filesAtDeath, err = chaos.ReadFiles(p.dir)
	must(err)
	if powerless {
		p.boots.Add(1)
		before := maps.Clone(p.filesAtDeath)
		p.cache.dropUnsynced(p.filesAtDeath, p.rng)
		p.noteUnsynced(before, p.filesAtDeath)
	}
	if p.probe != nil {
		p.probe.Kill()
	}
	p.bare.Store(nil)
	p.stopped = true
	p.stop()
	p.stopNow()
	p.wake()
}

// Freeze blocks or unblocks all of the node's network and disk activity. Its timers keep running, unlike those of a
// stopped process.
func (m *machine) Freeze(frozen bool) error {
	m.change(func() {
		if m.process != nil && m.process.filesAtDeath == nil {
			m.frozen = frozen
			m.world.net.Silence(m.host, frozen)
		}
	})
	return nil
}

func (m *machine) Reset() error {
	m.world.net.Reset(m.host)
	return nil
}

func (m *machine) Disk(d chaos.Disk) error {
	m.change(func() { m.disk = d })
	return nil
}

func (m *machine) Image() (chaos.Files, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return chaos.ReadFiles(filepath.Join(m.dir, chaos.DataDir))
}

func (m *machine) Clock(jump time.Duration, ppm int) error {
	m.clock.Store(&clockReading{at: time.Now(), boot: m.clock.Boot(), wall: m.clock.Wall().Add(jump), ppm: ppm})
	return nil
}

// clock implements cluster.Clock.
type clock struct{ atomic.Pointer[clockReading] }

// clockReading holds the values of a machine's clocks at one moment.
type clockReading struct {
	at, wall time.Time
	boot     time.Duration
	ppm      int
}

func (r *clockReading) elapsed() time.Duration {
	d := time.Since(r.at)
	return d + d*time.Duration(r.ppm)/1e6
}

func (c *clock) Wall() time.Time     { r := c.Load(); return r.wall.Add(r.elapsed()) }
func (c *clock) Boot() time.Duration { r := c.Load(); return r.boot + r.elapsed() }

// apiListener wraps the API's listener, so that the process can be killed right after a response (chaos.KillAtAnswer).
type apiListener struct {
	net.Listener
	p *process
}

func (a apiListener) Accept() (net.Conn, error) {
	c, err := a.Listener.Accept()
	return apiConn{c, a.p}, err
}

type apiConn struct {
	net.Conn
	p *process
}

func (a apiConn) Write(b []byte) (int, error) {
	a.p.mu.Lock()
	defer a.p.mu.Unlock()
	n, err := a.Conn.Write(b)
	if a.p.countDownToDeath(chaos.KillAtAnswer) {
		a.p.die(chaos.Kill)
	}
	return n, err
}
