package peerunseal

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/seal/provider"
	"github.com/lockstep-kms/lockstep/seal/tpm/tpmtest"
	"github.com/lockstep-kms/lockstep/transport"
)

// world is a cluster with a sponsor and a node "b" that the sponsor is allowed to unseal.
type world struct {
	tb       testing.TB
	config   seal.Config
	wrapper  seal.Wrapper
	wrappers []seal.Wrapper
	key      []byte // the key that decrypts the wrapper
	tpm      tpmtest.Soft
	now      time.Duration
	answers  map[string]*process // the process that answers for each node name
	a, b     *process
	sponsor  *Sponsor

	removed   bool         // b has been removed
	confirm   func() error // runs when the sponsor confirms its state with the leader
	auditFull bool
	records   []error
	wire      []byte
}

// process is one run of a node. It implements both Node and Network.
type process struct {
	w         *world
	hello     transport.Hello
	at        string // the address on which it actually listens
	barrier   *seal.Barrier
	handlers  map[string]transport.Handler
	applicant *Applicant
	sponsor   *Sponsor // responds to probes
}

var errRemoved, errAudit, errNoLeader = errors.New("no member"), errors.New("the audit disk is full"), errors.New("no leader")

func (p *process) Hello() transport.Hello                { return p.hello }
func (p *process) Keys() (*seal.Barrier, []seal.Wrapper) { return p.barrier, p.w.wrappers }
func (p *process) Others(context.Context) []string       { return []string{"a", "down"} }
func (p *process) Confirm(context.Context) error         { return p.w.confirm() }
func (p *process) Uptime() time.Duration                 { return p.w.now }

func (p *process) Handle(m string, permitted transport.Callers, h transport.Handler) {
	p.handlers[m] = func(ctx context.Context, from transport.Peer, payload []byte) ([]byte, error) {
		if err := permitted(ctx, from); err != nil {
			return nil, err
		}
		return h(ctx, from, payload)
	}
}

func (p *process) Trusted(peer transport.Peer) error {
	if peer.Name == "b" && p.w.removed {
		return errRemoved
	}
	return nil
}

func (p *process) Record(_ context.Context, _ transport.Peer, refusal error) error {
	if p.w.auditFull {
		return errAudit
	}
	p.w.records = append(p.w.records, refusal)
	return nil
}

func (p *process) CallPeer(ctx context.Context, name, method string, payload []byte, accept func(transport.Peer) error) ([]byte, error) {
	to := p.w.answers[name]
	if to == nil {
		return nil, transport.ErrUnreachable
	}
	if err := accept(transport.Peer{Hello: to.hello, DialedAt: to.at}); err != nil {
		return nil, err
	}
	answer, err := to.handlers[method](ctx, transport.Peer{Hello: p.hello}, payload)
	if err != nil {
		return nil, &transport.RemoteError{Message: err.Error()}
	}
	p.w.wire = append(append(p.w.wire, payload...), answer...)
	return answer, nil
}

func newWorld(tb testing.TB) *world {
	w := &world{tb: tb, tpm: tpmtest.NewSoft(tb), answers: map[string]*process{}, confirm: func() error { return nil }}
	config, _, barrier, err := seal.Initialize(seal.Params{Shares: 3, Threshold: 2, AllowUnlocked: true})
	w.check(err)
	tb.Cleanup(barrier.Wipe)
	w.config, w.a, w.b = config, w.start("a"), w.start("b")
	w.a.barrier, w.b.barrier = barrier, barrier
	w.sponsor = NewSponsor(w.a, w.a, map[string]string{"b": "b.inside:1"})
	w.wrapper, err = provider.Wrap(tb.Context(), w.b.applicant, barrier, config)
	w.check(err)
	w.wrappers = []seal.Wrapper{w.wrapper}
	_, w.key, err = openGrant(barrier, "b", w.wrapper.Key)
	w.check(err)
	return w
}

func (w *world) check(err error) {
	w.tb.Helper()
	if err != nil {
		w.tb.Fatal(err)
	}
}

// start starts a new, sealed process for a node, replacing the previous process.
func (w *world) start(name string) *process {
	p := &process{w: w, hello: transport.Hello{Name: name, NodeID: "id-" + name, PeerAddr: name + ":1"}, at: name + ":1", handlers: map[string]transport.Handler{}}
	p.applicant = NewApplicant(p, p, w.tpm)
	p.sponsor = NewSponsor(p, p, nil)
	w.answers[name] = p
	return p
}

// pass advances the time and then makes the sponsor check on its peers.
func (w *world) pass(d time.Duration) {
	w.now += d
	w.sponsor.ProbeAll(w.tb.Context(), w.a.barrier, w.wrappers)
}

// byShares returns the barrier of a node that was unsealed without a peer.
func (w *world) byShares() *seal.Barrier {
	b, err := w.config.Unwrap(w.wrapper, w.key, true)
	w.check(err)
	w.tb.Cleanup(b.Wipe)
	return b
}

// apply asks to be unsealed. It returns nil if the process got a key that decrypts the cluster's configuration.
func (p *process) apply() error {
	b, err := provider.Open(p.w.tb.Context(), p.applicant, p.w.config, p.w.wrapper, true)
	if err == nil {
		b.Wipe()
	}
	return err
}

func TestWhoIsUnsealed(t *testing.T) {
	// Each row modifies a world in which b has just restarted as process p.
	for name, row := range map[string]struct {
		change func(w *world, p *process)
		want   error
	}{
		"at once":                   {func(*world, *process) {}, nil},
		"after 15 minutes":          {func(w *world, _ *process) { w.pass(15 * time.Minute) }, nil},
		"at the configured address": {func(_ *world, p *process) { p.at = "b.inside:1" }, nil},
		"too late":                  {func(w *world, _ *process) { w.pass(15 * time.Minute); w.pass(time.Second) }, errNotSeen},
		"moved": {func(w *world, p *process) { p.at, p.hello.PeerAddr = "x:1", "x:1"; w.pass(0) },
			errAddressChanged},
		"moved, and denies it": {func(_ *world, p *process) { p.at = "x:1" }, errAddressChanged},
		"with another disk":    {func(_ *world, p *process) { p.hello.NodeID = "new" }, errOtherDisk},
		"with another TPM":     {func(w *world, p *process) { p.applicant.key = tpmtest.NewSoft(w.tb) }, provider.ErrOtherKey},
		"with a made-up proof": {func(_ *world, p *process) {
			p.handlers[methodProve] = func(context.Context, transport.Peer, []byte) ([]byte, error) { return proof(nil), nil }
		}, errWrongProof},
		"beside its old process": {func(w *world, _ *process) { w.answers["b"] = w.b }, errUnknownTicket},
		"moved, with its old process's tokens": {func(w *world, p *process) {
			p.at, p.hello.PeerAddr, p.handlers[methodProbe] = "x:1", "x:1", w.b.handlers[methodProbe]
			w.pass(0)
			p.handlers[methodProbe] = p.sponsor.serveProbe
		}, errWasSealed},
		"sealed by an operator before": {func(w *world, p *process) {
			w.answers["b"], w.b.barrier = w.b, nil
			w.pass(time.Second)
			w.answers["b"] = p
		}, errWasSealed},
		"twice in a boot": {func(w *world, p *process) { w.check(p.apply()) }, errSameBoot},
		"in a crash loop": {func(w *world, p *process) {
			for range maxBoots {
				w.check(w.start("b").apply())
			}
			w.answers["b"] = p
		}, errManyBoots},
		"removed":                     {func(w *world, _ *process) { w.removed = true }, errRemoved},
		"removed a moment ago":        {func(w *world, _ *process) { w.confirm = func() error { w.removed = true; return nil } }, errRemoved},
		"grant removed a moment ago":  {func(w *world, _ *process) { w.confirm = func() error { w.wrappers = nil; return nil } }, errNoGrant},
		"sponsor sealed":              {func(w *world, _ *process) { w.a.barrier = nil }, errSealed},
		"sponsor sealed a moment ago": {func(w *world, _ *process) { w.confirm = func() error { w.a.barrier = nil; return nil } }, errSealed},
		"sponsor sealed and unsealed": {func(w *world, _ *process) { w.a.barrier = w.byShares() }, errNotSeen},
		"sponsor cut off":             {func(w *world, _ *process) { w.confirm = func() error { return errNoLeader } }, errNoLeader},
		"sponsor cannot audit":        {func(w *world, _ *process) { w.auditFull = true }, errAudit},
		"with another node's grant": {func(w *world, p *process) {
			p.hello.Name, w.wrapper.Name, w.answers["c"] = "c", "peer:c", p
		}, errNoGrant},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.pass(time.Hour)
			p := w.start("b")
			row.change(w, p)
			w.records = nil
			if err := p.apply(); !strings.Contains(fmt.Sprint(err), fmt.Sprint(row.want)) {
				t.Errorf("got %v, want %v", err, row.want)
			}
			if granted := slices.Contains(w.records, nil); granted != (row.want == nil) {
				t.Errorf("recorded: %v", w.records)
			}
			if bytes.Contains(w.wire, w.key) {
				t.Error("the key travelled in clear")
			}
		})
	}
}

func TestEveryRestartOfAYear(t *testing.T) {
	w := newWorld(t)
	for range 52 {
		w.pass(7 * 24 * time.Hour)
		p := w.start("b")
		w.check(p.apply())
		p.barrier = w.b.barrier
	}
}

// An unsealed node's self-test leaves no audit record, so it must not return the key.
func TestATestGetsNoKey(t *testing.T) {
	w := newWorld(t)
	if key, err := w.b.applicant.apply(t.Context(), "a", w.wrapper.Key); err != nil || len(key) > 0 || len(w.records) > 0 {
		t.Errorf("%d bytes, %v, recorded %v", len(key), err, w.records)
	}
}

func TestRefusalsDoNotFillTheTrail(t *testing.T) {
	w := newWorld(t)
	p := w.start("b")
	w.pass(time.Hour)
	for range 120 {
		w.pass(time.Second)
		_ = p.apply()
	}
	if !slices.Equal(w.records, []error{errNotSeen, errNotSeen}) {
		t.Error(w.records)
	}
}

func TestPageExplainsRefusals(t *testing.T) {
	page, err := os.ReadFile("../../docs/operations/troubleshooting.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, err := range []error{errSealed, errNotSeen, errWasSealed, errOtherDisk, errAddressChanged, errUnknownTicket,
		errSameBoot, errManyBoots} {
		if !bytes.Contains(page, []byte(err.Error())) {
			t.Errorf("the page lacks %q", err)
		}
	}
}

func FuzzMessages(f *testing.F) {
	w := newWorld(f)
	p := w.start("b")
	f.Add(slices.Concat(make([]byte, len(id{})), w.wrapper.Key))
	f.Add([]byte{1})
	f.Fuzz(func(t *testing.T, message []byte) {
		w.wire = nil
		for _, method := range []string{methodApply, methodProve} {
			if _, err := p.CallPeer(t.Context(), "a", method, message, p.Trusted); err == nil {
				t.Errorf("%s is answered without an application", method)
			}
		}
		if answer, _ := p.sponsor.serveProbe(t.Context(), transport.Peer{}, message); len(answer) > len(id{}) {
			t.Error("a sealed node has a token")
		}
	})
}

func (*process) Unseen() []string { return nil }

func (*process) SeenUnsealed(string, string) {}
