package transport

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"math"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
)

const (
	maxMemberMeta = 250 // fits memberlist's limit of 512 bytes together with the address
	maxMembers    = 256
	seedRetryMin  = 500 * time.Millisecond
	seedRetryMax  = 15 * time.Second
)

// GossipConfig configures a Gossip. Name and Advertise are required.
type GossipConfig struct {
	Name      string // this node's name
	Advertise string // host:port at which this node can be reached; at most 255 bytes
	Meta      []byte // at most 250 bytes; other nodes see it in Member.Meta
	// Seeds returns the nodes to contact first, as "name=host:port" or "host:port". The list may include this node.
	// Seeds is called repeatedly until all of those nodes are up.
	Seeds  func() []string
	Logger *slog.Logger // nil discards the log; memberlist's own lines keep their levels

	shortIntervals bool // short intervals, for tests
}

// Member is a node that gossip believes to be up.
type Member struct {
	Name string
	Addr string // host:port that the node advertises
	Meta []byte
}

// Gossip spreads the nodes' addresses. An address is only a hint: the certificate of the node that answers there proves
// which node it is.
//
// Inside memberlist, a node is identified by its name alone. All nodes have the same placeholder address there, and the
// real address is sent in the node's metadata. A node that returns at a new address is therefore an update, not a
// conflict.
type Gossip struct {
	cfg   GossipConfig
	log   *slog.Logger
	net   *gossipNet
	list  *memberlist.Memberlist
	tasks sync.WaitGroup

	mu    sync.Mutex
	up    map[string]Member // guarded by mu
	seeds map[string]string // last known addresses of the seeds, by name; guarded by mu
}

// NewGossip starts gossip over the port of t. A Transport can have only one Gossip at a time. Unreachable seeds are
// retried in the background. Close the Gossip before closing t.
func NewGossip(t *Transport, cfg GossipConfig) (*Gossip, error) {
	own := gossipMeta{addr: cfg.Advertise, user: cfg.Meta}
	switch {
	case cfg.Name != t.cfg.Name:
		return nil, fmt.Errorf("gossip: the transport's node name %q differs from the "+
			"configured name %q", t.cfg.Name, cfg.Name)
	case len(cfg.Meta) > maxMemberMeta:
		return nil, fmt.Errorf("gossip: meta is over %d bytes", maxMemberMeta)
	}
	if _, err := parseGossipMeta(own.encode()); err != nil || len(cfg.Advertise) > math.MaxUint8 {
		return nil, fmt.Errorf("gossip: advertised address %q is not host:port", cfg.Advertise)
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	g := &Gossip{cfg: cfg, log: cfg.Logger, up: map[string]Member{}, seeds: map[string]string{}}
	g.net = newGossipNet(t, g.addressOf)
	if !t.gossip.CompareAndSwap(nil, g.net) {
		return nil, errors.New("gossip: already started on this transport")
	}
	list, err := memberlist.Create(g.listConfig(own.encode()))
	if err != nil {
		return nil, errors.Join(fmt.Errorf("gossip: %w", err), g.net.Shutdown())
	}
	g.list = list
	g.tasks.Go(g.joinLoop)
	return g, nil
}

func (g *Gossip) listConfig(meta []byte) *memberlist.Config {
	c := memberlist.DefaultLANConfig()
	c.Name = g.cfg.Name
	c.Transport = g.net
	c.BindAddr, c.BindPort = placeholderIP, placeholderPort
	c.AdvertiseAddr, c.AdvertisePort = placeholderIP, placeholderPort
	c.RequireNodeNames = true
	c.DisableTcpPings = true // Packets are already sent over TCP.
	c.EnableCompression = false
	c.DNSConfigPath = ""
	c.TCPTimeout = 3 * time.Second
	c.ProbeInterval = 2 * time.Second
	c.ProbeTimeout = time.Second
	c.GossipInterval = 500 * time.Millisecond
	if g.cfg.shortIntervals {
		c.ProbeInterval, c.ProbeTimeout = 100*time.Millisecond, 50*time.Millisecond
		c.GossipInterval, c.PushPullInterval = 20*time.Millisecond, 500*time.Millisecond
		c.SuspicionMult, c.RetransmitMult = 1, 2
	}
	watch := gossipDelegate{g, meta}
	c.Delegate, c.Events, c.Alive = watch, watch, watch
	c.Logger = log.New(memberlistLogWriter{g.log}, "", 0)
	return c
}

// Addr returns the address that the named node advertises, if gossip believes the node to be up.
func (g *Gossip) Addr(name string) (string, bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	m, ok := g.up[name]
	return m.Addr, ok
}

// Members lists the nodes believed to be up, including this node, sorted by name.
func (g *Gossip) Members() []Member {
	g.mu.Lock()
	defer g.mu.Unlock()
	members := make([]Member, 0, len(g.up))
	for _, m := range g.up {
		members = append(members, m)
	}
	slices.SortFunc(members, func(a, b Member) int { return strings.Compare(a.Name, b.Name) })
	return members
}

// Score returns memberlist's health score for this node, which is based on its probes of other nodes. A score of 0 is
// healthy, and higher is worse.
func (g *Gossip) Score() int { return g.list.GetHealthScore() }

// Leave tells the other nodes that this node is leaving, and waits for at most timeout. The caller must still call
// Close.
func (g *Gossip) Leave(timeout time.Duration) error { return g.list.Leave(timeout) }

// Close stops gossip without notifying the other nodes.
func (g *Gossip) Close() error {
	g.net.cancel()
	g.tasks.Wait()
	return g.list.Shutdown()
}

// addressOf returns the address that the named node advertises, or else its seed address. It returns "" if it knows
// neither, and the transport then uses Resolve.
func (g *Gossip) addressOf(name string) string {
	g.mu.Lock()
	defer g.mu.Unlock()
	if m, ok := g.up[name]; ok {
		return m.Addr
	}
	return g.seeds[name]
}

// joinLoop periodically tries to join the seeds that are not up.
func (g *Gossip) joinLoop() {
	most := seedRetryMax
	if g.cfg.shortIntervals {
		most = seedRetryMin / 5
	}
	wait := min(seedRetryMin, most)
	for {
		if g.joinSeeds() {
			wait = most
		}
		if !Pause(g.net.ctx, wait) {
			return
		}
		wait = min(2*wait, most)
	}
}

// joinSeeds contacts each seed that is not up, and reports whether all seeds are up now.
func (g *Gossip) joinSeeds() (all bool) {
	if g.cfg.Seeds == nil {
		return true
	}
	all = true
	for _, seed := range g.cfg.Seeds() {
		name, addr, named := strings.Cut(seed, "=")
		if !named {
			name, addr = "", seed
		}
		if name == g.cfg.Name || addr == g.cfg.Advertise || g.isUp(name, addr) {
			continue
		}
		if err := g.join(name, addr); err != nil {
			all = false
			g.log.Debug("gossip: a seed was not reached", "seed", seed, "error", err)
		}
	}
	return all
}

func (g *Gossip) isUp(name, addr string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if name != "" {
		_, ok := g.up[name]
		return ok
	}
	for _, m := range g.up {
		if m.Addr == addr {
			return true
		}
	}
	return false
}

// join exchanges state with the node at addr. If name is empty, it is taken from the node's certificate.
func (g *Gossip) join(name, addr string) error {
	if name == "" {
		ctx, cancel := context.WithTimeout(g.net.ctx, gossipTimeout)
		defer cancel()
		s, err := g.net.owner.dial(ctx, "", addr, ChannelGossip)
		if err != nil {
			return err
		}
		name = s.peer.Name
		_ = s.Close()
	}
	g.mu.Lock()
	g.seeds[name] = addr
	g.mu.Unlock()
	_, err := g.list.Join([]string{name + "/" + placeholderAddr})
	return err
}

// gossipDelegate implements memberlist's delegate interfaces. It supplies this node's metadata and maintains Gossip.up.
// memberlist holds its own lock when it calls these methods. To avoid a deadlock, they lock only Gossip.mu and do not
// call memberlist.
type gossipDelegate struct {
	g    *Gossip
	meta []byte
}

func (w gossipDelegate) NodeMeta(int) []byte             { return w.meta }
func (w gossipDelegate) NotifyMsg([]byte)                {}
func (w gossipDelegate) GetBroadcasts(_, _ int) [][]byte { return nil }
func (w gossipDelegate) LocalState(bool) []byte          { return nil }
func (w gossipDelegate) MergeRemoteState([]byte, bool)   {}

// NotifyAlive rejects a node with an invalid name or metadata, and any new node beyond maxMembers.
func (w gossipDelegate) NotifyAlive(n *memberlist.Node) error {
	if !ValidName(n.Name) {
		return errors.New("not a node name")
	}
	if _, err := parseGossipMeta(n.Meta); err != nil {
		return err
	}
	w.g.mu.Lock()
	defer w.g.mu.Unlock()
	if _, known := w.g.up[n.Name]; !known && len(w.g.up) >= maxMembers {
		return errors.New("too many members")
	}
	return nil
}

func (w gossipDelegate) NotifyJoin(n *memberlist.Node)   { w.set(n) }
func (w gossipDelegate) NotifyUpdate(n *memberlist.Node) { w.set(n) }

func (w gossipDelegate) NotifyLeave(n *memberlist.Node) {
	w.g.mu.Lock()
	defer w.g.mu.Unlock()
	delete(w.g.up, n.Name)
}

func (w gossipDelegate) set(n *memberlist.Node) {
	meta, err := parseGossipMeta(n.Meta)
	if err != nil {
		return
	}
	w.g.mu.Lock()
	defer w.g.mu.Unlock()
	w.g.up[n.Name] = Member{Name: n.Name, Addr: meta.addr, Meta: meta.user}
}

// gossipMeta is a node's metadata in memberlist:
//
//	version 1 (= 1) | address: length 1 | text | the user's metadata
type gossipMeta struct {
	addr string
	user []byte
}

const gossipMetaVersion = 1

func (m gossipMeta) encode() []byte {
	b := append([]byte{gossipMetaVersion, byte(len(m.addr))}, m.addr...)
	return append(b, m.user...)
}

func parseGossipMeta(b []byte) (gossipMeta, error) {
	if len(b) < 2 || b[0] != gossipMetaVersion {
		return gossipMeta{}, errors.New("malformed gossip meta")
	}
	end := 2 + int(b[1])
	if len(b) < end || len(b)-end > maxMemberMeta {
		return gossipMeta{}, errors.New("malformed gossip meta")
	}
	addr := string(b[2:end])
	if _, _, err := net.SplitHostPort(addr); err != nil || !printable(addr) {
		return gossipMeta{}, errors.New("malformed address in gossip meta")
	}
	return gossipMeta{addr: addr, user: slices.Clone(b[end:])}, nil
}

// memberlistLogWriter forwards memberlist's log lines, such as "[WARN] memberlist: ...", to slog. It logs errors as
// warnings, because gossip only provides hints and retries by itself.
type memberlistLogWriter struct{ log *slog.Logger }

func (w memberlistLogWriter) Write(line []byte) (int, error) {
	text := sanitize([]byte(strings.TrimSpace(string(line))))
	level, rest, found := strings.Cut(text, "] ")
	to := slog.LevelDebug
	switch {
	case !found:
		rest = text
	case level == "[ERR", level == "[WARN":
		to = slog.LevelWarn
	case level == "[INFO":
		to = slog.LevelInfo
	}
	w.log.Log(context.Background(), to, strings.TrimPrefix(rest, "memberlist: "))
	return len(line), nil
}
