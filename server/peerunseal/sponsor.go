package peerunseal

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ecdh"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/internal/aead"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/internal/tick"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/seal/provider"
	"github.com/lockstep-kms/lockstep/seal/tpm"
	"github.com/lockstep-kms/lockstep/transport"
)

const (
	window      = 15 * time.Minute // after a node was last seen unsealed
	maxBoots    = 3                // that a sponsor unseals without seeing one of them unsealed
	lookEvery   = time.Second
	lookTimeout = 2 * time.Second
	recordEvery = time.Minute // a refusal, of one applicant: it goes on asking until it gets key shares
)

// Why a sponsor refuses. The applicant logs these behind the sponsor's name.
var (
	errSealed     = errors.New("it is sealed itself")
	errNoGrant    = errors.New("the cluster has no such key for the node")
	errNotSeen    = fmt.Errorf("it has not seen the node unsealed in the last %.0f minutes", window.Minutes())
	errWasSealed  = errors.New("the node was sealed while it ran")
	errOtherDisk  = errors.New("the node has another data directory than when it was last unsealed")
	errElsewhere  = errors.New("the node has another address than when it was last unsealed")
	errSameBoot   = errors.New("it has unsealed this process of the node once already")
	errManyBoots  = fmt.Errorf("it has unsealed the node %d times without seeing it come up", maxBoots)
	errWrongProof = errors.New("the node did not prove that it has its TPM")
)

// Sponsor unseals members for which the cluster has a grant. Every node has one; without grants it calls nobody.
type Sponsor struct {
	node       Node
	net        Network
	configured map[string]string

	mu      sync.Mutex
	barrier *seal.Barrier            // guarded by mu: the one under which seen was filled
	seen    map[string]*sighting     // guarded by mu, with what it points to: by name
	refused map[string]time.Duration // guarded by mu: by name, when a refusal was last recorded
}

// sighting is one answer of a member to a look.
type sighting struct {
	peer     transport.Peer
	boot     id
	at       time.Duration // when it was asked
	unsealed bool
	served   []id // the later boots that this node has unsealed since
}

// NewSponsor returns a Sponsor, which answers applicants from now on. configured has the members' addresses as this node's configuration names them.
func NewSponsor(node Node, net Network, configured map[string]string) *Sponsor {
	s := &Sponsor{node: node, net: net, configured: configured, seen: map[string]*sighting{}, refused: map[string]time.Duration{}}
	net.Handle(methodApply, s.serveApply)
	return s
}

// Run keeps an eye on the members that have a grant, until ctx ends.
func (s *Sponsor) Run(ctx context.Context) {
	for tick.Wait(ctx, lookEvery) {
		if barrier, wrappers := s.node.Keys(); barrier != nil {
			s.LookAround(ctx, barrier, wrappers)
		}
	}
}

// LookAround notes which of the members that have a grant are unsealed now.
func (s *Sponsor) LookAround(ctx context.Context, barrier *seal.Barrier, wrappers []seal.Wrapper) {
	var looks sync.WaitGroup
	for _, w := range wrappers {
		if name, ok := strings.CutPrefix(w.Name, provider.SchemePeer); ok && name != s.node.Hello().Name {
			looks.Go(func() { _, _ = s.look(ctx, barrier, name) }) // the sighting of a silent member ages
		}
	}
	looks.Wait()
}

// look calls a member, and remembers it if it proves that it is unsealed.
func (s *Sponsor) look(ctx context.Context, barrier *seal.Barrier, name string) (sighting, error) {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	now, nonce := sighting{at: s.node.Uptime()}, newID()
	answer, err := s.net.CallPeer(ctx, name, methodLook, nonce[:], func(p transport.Peer) error {
		now.peer = p
		return s.node.Trusted(p)
	})
	if err != nil {
		return now, fmt.Errorf("it cannot call the node back: %s", reason(err))
	}
	var token []byte
	if now.boot, token, err = cutID(answer); err != nil {
		return now, err
	}
	_, err = barrier.OpenToken(purposeLook, claim(nonce, now.boot, now.peer.Hello), token)
	now.unsealed = err == nil
	s.remember(barrier, now)
	return now, nil
}

func (s *Sponsor) remember(barrier *seal.Barrier, now sighting) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.barrier != barrier { // this node was sealed in between, and perhaps the whole cluster
		s.barrier = barrier
		clear(s.seen)
	}
	switch last := s.seen[now.peer.Name]; {
	case last != nil && last.at > now.at: // an answer that was overtaken
	case now.unsealed, last != nil && last.boot == now.boot: // a process that was unsealed and is sealed now was not restarted: somebody sealed it
		s.seen[now.peer.Name] = &now
	}
}

// serveApply answers an application.
func (s *Sponsor) serveApply(ctx context.Context, p transport.Peer, message []byte) ([]byte, error) {
	if err := s.node.Trusted(p); err != nil {
		return nil, err
	}
	answer, err := s.decide(ctx, p, message)
	if err != nil && s.refusalDue(p.Name) {
		_ = s.node.Record(ctx, p, err) // refused in any case
	}
	return answer, err
}

func (s *Sponsor) refusalDue(name string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.node.Uptime()
	if last, ok := s.refused[name]; ok && now-last < recordEvery {
		return false
	}
	s.refused[name] = now
	return true
}

// decide returns the wrapper key, encrypted for the applicant. The application of an unsealed node is a test, and its answer has no key in it.
func (s *Sponsor) decide(ctx context.Context, p transport.Peer, message []byte) ([]byte, error) {
	ticket, grant, err := cutID(message)
	if err != nil {
		return nil, err
	}
	barrier, _ := s.node.Keys()
	public, key, err := openGrant(barrier, p.Name, grant)
	if err != nil {
		return nil, err
	}
	defer key.Wipe()
	now, err := s.look(ctx, barrier, p.Name)
	if err != nil {
		return nil, err
	}
	challenge := make(secret.Bytes, aead.KeySize)
	defer challenge.Wipe()
	rand.Read(challenge)
	if err := s.challenge(ctx, now, ticket, public, challenge); err != nil {
		return nil, err
	}
	if now.unsealed {
		return aead.Seal(nil, challenge, labelKey, nil, nil, nil)
	}
	if err := s.release(ctx, barrier, now, grant); err != nil {
		return nil, err
	}
	return aead.Seal(nil, challenge, labelKey, nil, nil, key)
}

// challenge has the applicant prove that it has its TPM. The connection is judged: it may be another one than that of the look.
func (s *Sponsor) challenge(ctx context.Context, now sighting, ticket id, public *ecdh.PublicKey, challenge []byte) error {
	ciphertext, err := tpm.Encrypt(public, labelChallenge, challenge)
	if err != nil {
		return err
	}
	var refusal error
	answer, err := s.net.CallPeer(ctx, now.peer.Name, methodProve, slices.Concat(ticket[:], ciphertext), func(p transport.Peer) error {
		s.mu.Lock()
		defer s.mu.Unlock()
		refusal = s.judge(p, now.boot)
		return refusal
	})
	switch {
	case refusal != nil:
		return refusal
	case err != nil:
		return fmt.Errorf("%w: %s", errWrongProof, reason(err))
	case !secret.Equal(answer, proof(challenge)):
		return errWrongProof
	}
	return nil
}

// judge holds a process against the last sighting of its node. The caller holds mu.
func (s *Sponsor) judge(p transport.Peer, boot id) error {
	switch last := s.seen[p.Name]; {
	case last == nil || s.node.Uptime()-last.at > window:
		return errNotSeen
	case !last.unsealed:
		return errWasSealed
	case p.NodeID != last.peer.NodeID:
		return errOtherDisk
	case p.DialedAt != last.peer.PeerAddr && p.DialedAt != s.configured[p.Name]: // gossip and the roster follow a node that moves
		return errElsewhere
	case slices.Contains(last.served, boot):
		return errSameBoot
	case len(last.served) >= maxBoots:
		return errManyBoots
	}
	return nil
}

// release decides once more, by the newest state, and records that the key leaves.
func (s *Sponsor) release(ctx context.Context, barrier *seal.Barrier, now sighting, grant []byte) error {
	if err := s.node.Confirm(ctx); err != nil {
		return err
	}
	if err := s.node.Trusted(now.peer); err != nil {
		return err
	}
	switch present, wrappers := s.node.Keys(); {
	case present != barrier:
		return errSealed
	case !slices.ContainsFunc(wrappers, func(w seal.Wrapper) bool { return bytes.Equal(w.Key, grant) }):
		return errNoGrant
	}
	s.mu.Lock() // across the record, so that two applications of one boot do not both pass
	defer s.mu.Unlock()
	if err := cmp.Or(ctx.Err(), s.judge(now.peer, now.boot)); err != nil { // an applicant that has given up keeps its turn
		return err
	}
	if err := s.node.Record(ctx, now.peer, nil); err != nil {
		return err
	}
	last := s.seen[now.peer.Name]
	last.served = append(last.served, now.boot)
	return nil
}
