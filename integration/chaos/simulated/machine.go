package simulated

import (
	"context"
	"fmt"
	"log/slog"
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
	"github.com/lockstep-kms/lockstep/storage"
)

// machine implements chaos.Machine.
type machine struct {
	world *world
	host  string
	dir   string
	clock clock

	mu      sync.Mutex // guards the rest, and the process; held during each write of the log, never while waiting
	rng     *rand.Rand
	process *process // nil: down
	why     string
	logged  string // the first panic
	disk    chaos.Disk
	frozen  bool
	changed chan struct{} // closed and replaced when a write that waits should look again
}

// process is one life of a node. Goroutines cannot be killed. So at a kill the network and the disk stop listening to them, the files
// are copied as they are at that moment, and the copy is put back when the server has closed.
type process struct {
	*machine
	stop, hurry context.CancelFunc
	stopped     bool
	remains     chaos.Files // not nil: it is dead
	trap        chaos.Ending
	fuse        int // moments of the trap's kind until it springs; 0: there is none
	cache       cache
	stores      []*store
}

func (m *machine) Dir() string { return m.dir }

func (m *machine) Addrs() (api, peer string) { return "http://" + m.host + ":8200", m.host + ":8300" }

func (m *machine) Start(flags map[string]string, release int) error {
	cfg, err := server.LoadConfig("", func(string) (string, bool) { return "", false }, flags)
	if err != nil {
		return err
	}
	running, stop := context.WithCancel(context.Background())
	patient, hurry := context.WithCancel(context.Background())
	p := &process{machine: m, stop: stop, hurry: hurry, cache: newCache(m.dir)}
	m.change(func() { m.process, m.why, m.frozen = p, "", false })
	m.world.net.Revive(m.host)
	processes.Store(m.dir, p)
	seams := p.seams(cfg, release)
	go func() {
		s, err := server.New(cfg, seams)
		if err == nil {
			context.AfterFunc(patient, s.StopNow)
			err = s.Run(running)
		}
		seams.APIListener.Close()
		seams.PeerListener.Close()
		p.exit(err)
	}()
	return nil
}

func (p *process) seams(cfg server.Config, release int) server.TestHooks {
	network := p.world.net
	s := server.TestHooks{
		Version: "new", Logger: slog.New(slog.NewTextHandler(p, &slog.HandlerOptions{ReplaceAttr: withoutTime})), Clock: &p.clock,
		APIListener: answers{network.Listen(cfg.APIListen), p}, PeerListener: network.Listen(cfg.PeerListen),
		Dial: func(ctx context.Context, addr string) (net.Conn, error) { return network.Dial(ctx, p.host, addr) },
		Log:  storage.LogOptions{Wrap: p.wrap, Free: p.free},
		Timing: func(t *cluster.Timing) { // idle simulated time costs processor time, too
			t.Contact, t.Stable, t.Schedule, t.Calm = 2*time.Second, time.Second, time.Second/2, time.Second
			t.Stall = math.MaxInt64 // Days pass in one step of the clocks.
		},
	}
	if release < chaos.ThisRelease {
		s.Version, s.Level = "old", uint32(release)
	}
	return s
}

func withoutTime(_ []string, a slog.Attr) slog.Attr {
	if a.Key == slog.TimeKey {
		return slog.Attr{}
	}
	return a
}

// Write takes a line of the node's log.
func (p *process) Write(line []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.remains != nil {
		return len(line), nil
	}
	if p.logged == "" && chaos.TellsOfPanic(string(line)) {
		p.logged = string(line)
	}
	fmt.Fprintf(p.world.trace, "%8.4f   %s", time.Since(p.world.begun).Seconds(), line)
	return len(line), nil
}

// exit does what the kernel does for a process that has ended.
func (p *process) exit(err error) {
	p.change(func() {
		if err != nil && !p.stopped {
			p.why = err.Error()
		}
		for _, s := range p.stores {
			s.Close() // a node leaves its log open when a write hangs
		}
		if p.remains != nil {
			must(p.remains.Put(p.dir))
		}
		p.world.net.Crash(p.host)
		p.cache.close()
		processes.Delete(p.dir)
		p.remains, p.machine.process = chaos.Files{}, nil
	})
}

// must is for the files of the simulation itself.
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
	return m.process == nil, m.why
}

func (m *machine) Panic() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.logged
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
			p.trap, p.fuse = how, 1+m.rng.IntN(3)
			time.AfterFunc(time.Second, func() { m.change(func() { p.die(how) }) })
		}
	})
	return err
}

// springs reports whether this is the moment that a trap waits for. mu is held.
func (p *process) springs(trap chaos.Ending) bool {
	if p.trap != trap || p.fuse == 0 {
		return false
	}
	p.fuse--
	return p.fuse == 0
}

// die ends the process at this moment. mu is held.
func (p *process) die(how chaos.Ending) {
	if p.remains != nil {
		return
	}
	powerless := how == chaos.PowerCut || how == chaos.TornWrite
	p.world.net.Silence(p.host, powerless) // no kernel is there to reset connections
	p.world.net.Crash(p.host)
	var err error
	p.remains, err = chaos.ReadFiles(p.dir)
	must(err)
	if powerless {
		p.cache.lose(p.remains, p.rng)
	}
	p.stopped = true
	p.stop()
	p.hurry()
	p.wake()
}

// Freeze holds everything by which a node acts on the world. Its timers go on, unlike those of a stopped process.
func (m *machine) Freeze(frozen bool) error {
	m.change(func() {
		if m.process != nil && m.process.remains == nil {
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
	m.clock.Store(&reading{at: time.Now(), boot: m.clock.Boot(), wall: m.clock.Wall().Add(jump), ppm: ppm})
	return nil
}

// clock implements replica.Clock.
type clock struct{ atomic.Pointer[reading] }

// reading is what the clocks showed at one moment.
type reading struct {
	at, wall time.Time
	boot     time.Duration
	ppm      int
}

func (r *reading) since() time.Duration {
	d := time.Since(r.at)
	return d + d*time.Duration(r.ppm)/1e6
}

func (c *clock) Wall() time.Time     { r := c.Load(); return r.wall.Add(r.since()) }
func (c *clock) Boot() time.Duration { r := c.Load(); return r.boot + r.since() }

// answers is the listener of the API, where chaos.KillAtAnswer waits.
type answers struct {
	net.Listener
	p *process
}

func (a answers) Accept() (net.Conn, error) {
	c, err := a.Listener.Accept()
	return answering{c, a.p}, err
}

type answering struct {
	net.Conn
	p *process
}

func (a answering) Write(b []byte) (int, error) {
	a.p.mu.Lock()
	defer a.p.mu.Unlock()
	n, err := a.Conn.Write(b)
	if a.p.springs(chaos.KillAtAnswer) {
		a.p.die(chaos.Kill)
	}
	return n, err
}
