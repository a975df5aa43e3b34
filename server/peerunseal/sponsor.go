package peerunseal

import (
	"bytes"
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
	maxSightingAge = 15 * time.Minute // how recently an applicant must have been seen unsealed
	maxBoots       = 3                // how often a sponsor unseals a node without seeing it come up
	probeEvery     = time.Second
	probeTimeout   = 2 * time.Second
	// An applicant keeps asking until it gets key shares, so its refusals are audited at most this often.
	auditRefusalEvery = time.Minute
)

// The reasons for which a sponsor refuses. The applicant logs them after the sponsor's name.
var (
	errSealed  = errors.New("the peer is sealed itself")
	errNoGrant = errors.New("the cluster does not recognize the node's auto-unseal key")
	errNotSeen = fmt.Errorf("the peer has not seen the node unsealed in the last %.0f minutes",
		maxSightingAge.Minutes())
	errWasSealed      = errors.New("the node was sealed while it ran")
	errOtherDisk      = errors.New("the node has a different data directory than when it was last unsealed")
	errAddressChanged = errors.New("the node has a different address than when it was last unsealed")
	errSameBoot       = errors.New("the peer has already unsealed the node once since the node started")
	errManyBoots      = fmt.Errorf("the peer has unsealed the node %d times without seeing it come up", maxBoots)
	errWrongProof     = errors.New("the node did not prove that it has its TPM")
)

// Sponsor unseals restarted members that are set up to be unsealed by their peers. Every node runs a Sponsor, which
// also learns the addresses of unsealed members. Once it has those, it calls only the members that it may unseal.
type Sponsor struct {
	node            Node
	net             Network
	configuredAddrs map[string]string
	bootID          id

	mu      sync.Mutex
	barrier *seal.Barrier // guarded by mu: the barrier that was in use when sightings was filled
	// sightings holds the last sighting of each member, by name. The map and its values are guarded by mu.
	sightings        map[string]*sighting
	refusalAuditedAt map[string]time.Duration // guarded by mu: time of the last audited refusal, by name
}

// sighting is a member's response to one probe.
type sighting struct {
	peer            transport.Peer
	bootID          id
	at              time.Duration // uptime at which the probe was sent
	unsealed        bool
	unsealedBootIDs []id // ids of the member's processes that this node has unsealed since the probe
}

// NewSponsor returns a Sponsor and registers its handlers. The parameter configured maps the members'
// names to their addresses in this node's configuration.
func NewSponsor(node Node, net Network, configured map[string]string) *Sponsor {
	s := &Sponsor{node: node, net: net, configuredAddrs: configured, bootID: newID(),
		sightings: map[string]*sighting{}, refusalAuditedAt: map[string]time.Duration{}}
	net.Handle(methodProbe, transport.AnyPeer, s.serveProbe)
	net.Handle(methodApply, func(_ context.Context, p transport.Peer) error { return node.Trusted(p) }, s.serveApply)
	return s
}

// Run periodically probes the members while this node is unsealed, until ctx ends.
func (s *Sponsor) Run(ctx context.Context) {
	for tick.Wait(ctx, probeEvery) {
		if barrier, wrappers := s.node.Keys(); barrier != nil {
			s.ProbeAll(ctx, barrier, wrappers, s.node.Unseen()...)
		}
	}
}

// ProbeAll calls the members that are set up to be unsealed by their peers, and the given others. It records which of
// them are unsealed now.
func (s *Sponsor) ProbeAll(ctx context.Context, barrier *seal.Barrier, wrappers []seal.Wrapper, others ...string) {
	for _, w := range wrappers {
		if name, ok := strings.CutPrefix(w.Name, provider.SchemePeer); ok && name != s.node.Hello().Name {
			others = append(others, name)
		}
	}
	slices.Sort(others)

	var looks sync.WaitGroup
	for _, name := range slices.Compact(others) {
		// If a member does not respond, its last sighting simply gets older.
		looks.Go(func() { _, _ = s.probe(ctx, barrier, name) })
	}
	looks.Wait()
}

// probe calls a member and records a sighting if the member proves that it is unsealed.
func (s *Sponsor) probe(ctx context.Context, barrier *seal.Barrier, name string) (sighting, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	now, nonce := sighting{at: s.node.Uptime()}, newID()
	answer, err := s.net.CallPeer(ctx, name, methodProbe, nonce[:], func(p transport.Peer) error {
		now.peer = p
		return s.node.Trusted(p)
	})
	if err != nil {
		return now, fmt.Errorf("the peer cannot call the node back: %s", errorMessage(err))
	}
	var token []byte
	if now.bootID, token, err = cutID(answer); err != nil {
		return now, err
	}
	_, err = barrier.OpenToken(purposeProbe, probeClaim(nonce, now.bootID, now.peer.Hello), token)
	now.unsealed = err == nil
	s.recordSighting(barrier, now)
	if now.unsealed {
		s.node.SeenUnsealed(name, now.peer.PeerAddr)
	}
	return now, nil
}

// serveProbe tells a peer the random id of this process, which changes at every restart. If the node is unsealed, it
// adds a token that proves so.
func (s *Sponsor) serveProbe(_ context.Context, _ transport.Peer, message []byte) ([]byte, error) {
	nonce, _, err := cutID(message)
	if err != nil {
		return nil, err
	}
	var token []byte
	if barrier, _ := s.node.Keys(); barrier != nil {
		// There is no token if the node was sealed in the meantime.
		token, _ = barrier.SealToken(purposeProbe, probeClaim(nonce, s.bootID, s.node.Hello()), nil)
	}
	return slices.Concat(s.bootID[:], token), nil
}

func (s *Sponsor) recordSighting(barrier *seal.Barrier, now sighting) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.barrier != barrier { // This node was sealed in the meantime, and perhaps the whole cluster was too.
		s.barrier = barrier
		clear(s.sightings)
	}
	switch last := s.sightings[now.peer.Name]; {
	case last != nil && last.at > now.at: // Ignore a response that is older than the stored sighting.
	case now.unsealed, last != nil && last.bootID == now.bootID:
		// Also record a sealed response from the same boot: the process was not restarted, so somebody sealed it.
		s.sightings[now.peer.Name] = &now
	}
}

// serveApply handles a member's request to be unsealed.
func (s *Sponsor) serveApply(ctx context.Context, p transport.Peer, message []byte) ([]byte, error) {
	answer, err := s.decide(ctx, p, message)
	if err != nil && s.shouldAuditRefusal(p.Name) {
		_ = s.node.Record(ctx, p, err) // The application is refused even if auditing fails.
	}
	return answer, err
}

func (s *Sponsor) shouldAuditRefusal(name string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.node.Uptime()
	if last, ok := s.refusalAuditedAt[name]; ok && now-last < auditRefusalEvery {
		return false
	}
	s.refusalAuditedAt[name] = now
	return true
}

// decide checks a member's request to be unsealed. If the request is granted, it returns the key that unseals the
// member, encrypted so that only that member can read it. A request from an unsealed node is only a test, and its
// response contains no key.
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
	now, err := s.probe(ctx, barrier, p.Name)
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
	if err := s.approveRelease(ctx, barrier, now, grant); err != nil {
		return nil, err
	}
	return aead.Seal(nil, challenge, labelKey, nil, nil, key)
}

// challenge makes the applicant prove that it has its TPM. It checks the peer again, because the connection may differ
// from the connection used for the probe.
func (s *Sponsor) challenge(ctx context.Context, now sighting, ticket id, public *ecdh.PublicKey, challenge []byte) error {
	ciphertext, err := tpm.Encrypt(public, labelChallenge, challenge)
	if err != nil {
		return err
	}
	var refusal error
	answer, err := s.net.CallPeer(ctx, now.peer.Name, methodProve, slices.Concat(ticket[:], ciphertext), func(p transport.Peer) error {
		s.mu.Lock()
		defer s.mu.Unlock()
		refusal = s.checkApplicant(p, now.bootID)
		return refusal
	})
	switch {
	case refusal != nil:
		return refusal
	case err != nil:
		return fmt.Errorf("%w: %s", errWrongProof, errorMessage(err))
	case !secret.Equal(answer, proof(challenge)):
		return errWrongProof
	}
	return nil
}

// checkApplicant returns an error unless the peer p may be unsealed, judging by its last successful probe. boot is the
// id of the peer's current process. The caller must hold mu.
func (s *Sponsor) checkApplicant(p transport.Peer, boot id) error {
	switch last := s.sightings[p.Name]; {
	case last == nil || s.node.Uptime()-last.at > maxSightingAge:
		return errNotSeen
	case !last.unsealed:
		return errWasSealed
	case p.NodeID != last.peer.NodeID:
		return errOtherDisk
	case p.DialedAt != last.peer.PeerAddr && p.DialedAt != s.configuredAddrs[p.Name]:
		// Accept only the address at which the node was last seen unsealed, or its configured address. The addresses
		// from gossip and the membership records prove nothing, because they are updated when a node moves.
		return errAddressChanged
	case slices.Contains(last.unsealedBootIDs, boot):
		return errSameBoot
	case len(last.unsealedBootIDs) >= maxBoots:
		return errManyBoots
	}
	return nil
}

// approveRelease repeats the checks against the latest state and audits the release of the key.
func (s *Sponsor) approveRelease(ctx context.Context, barrier *seal.Barrier, now sighting, grant []byte) error {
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
	s.mu.Lock() // Hold mu while auditing, so that two applications from the same boot cannot both pass.
	defer s.mu.Unlock()
	// Check ctx too, so that a request that the applicant has given up does not count toward maxBoots.
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := s.checkApplicant(now.peer, now.bootID); err != nil {
		return err
	}
	if err := s.node.Record(ctx, now.peer, nil); err != nil {
		return err
	}
	last := s.sightings[now.peer.Name]
	last.unsealedBootIDs = append(last.unsealedBootIDs, now.bootID)
	return nil
}
