package peerunseal

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/internal/aead"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/seal/provider"
	"github.com/lockstep-kms/lockstep/seal/tpm"
	"github.com/lockstep-kms/lockstep/transport"
)

// applyTimeout limits one request to a peer to unseal this node, including the time spent in this node's TPM.
const applyTimeout = 10 * time.Second

// Applicant is the auto-unseal provider of a node that is unsealed by its peers.
type Applicant struct {
	node Node
	net  Network
	key  tpm.Key

	mu sync.Mutex
	// pending holds the unfinished requests to sponsors. Its key is the ticket, a random id sent with each request. The
	// map and its values are guarded by mu.
	pending map[id]*application
}

// application is an unfinished request to unseal this node. It is sent to a sponsor, which is an unsealed peer.
type application struct {
	challenge secret.Bytes // set once the TPM has decrypted it
	err       error        // set if the TPM failed to decrypt the challenge
}

// NewApplicant returns an Applicant and registers its handler for calls from sponsors.
func NewApplicant(node Node, net Network, key tpm.Key) *Applicant {
	a := &Applicant{node: node, net: net, key: key, pending: map[id]*application{}}
	net.Handle(methodProve, transport.AnyPeer, a.serveProve) // The ticket identifies the sponsor.
	return a
}

// Clusters implements provider.Provider.
func (*Applicant) Clusters(context.Context) []string { return nil }

// Encrypt implements provider.Provider. The ciphertext holds the given key and this node's TPM public key, encrypted so
// that only an unsealed node can read them (see purposeGrant).
func (a *Applicant) Encrypt(ctx context.Context, _ string, key []byte) (string, []byte, error) {
	public, err := a.key.Public(ctx)
	if err != nil {
		return "", nil, err
	}
	barrier, _ := a.node.Keys()
	name := a.node.Hello().Name
	grant, err := sealGrant(barrier, name, public, key)
	return provider.SchemePeer + name, grant, err
}

// Decrypt implements provider.Provider. It asks one member after another to decrypt grant, the ciphertext from Encrypt.
func (a *Applicant) Decrypt(ctx context.Context, _, name string, grant []byte) (secret.Bytes, error) {
	if name != provider.SchemePeer+a.node.Hello().Name {
		return nil, provider.ErrOtherKey
	}
	others := a.node.Others(ctx)
	if len(others) == 0 {
		return nil, errors.New("the cluster has no other node that could unseal this one")
	}
	var refusals []string
	// Use a random order, so that a hung member does not use up every attempt.
	for _, i := range rand.Perm(len(others)) {
		key, err := a.apply(ctx, others[i], grant)
		switch {
		case err == nil && len(key) == 0:
			// The sponsor saw that this node is unsealed, so the application was a successful test.
			barrier, _ := a.node.Keys()
			_, key, err = openGrant(barrier, a.node.Hello().Name, grant)
			return key, err
		case err == nil:
			return key, nil
		case errors.Is(err, tpm.ErrOtherKey):
			return nil, provider.ErrOtherKey
		}
		refusals = append(refusals, others[i]+": "+errorMessage(err))
	}
	slices.Sort(refusals)
	return nil, fmt.Errorf("no peer has unsealed this node (%s)", strings.Join(refusals, "; "))
}

func (a *Applicant) apply(ctx context.Context, sponsor string, grant []byte) (secret.Bytes, error) {
	ctx, cancel := context.WithTimeout(ctx, applyTimeout)
	defer cancel()
	ticket, app := newID(), new(application)
	a.mu.Lock()
	a.pending[ticket] = app
	a.mu.Unlock()

	answer, err := a.net.CallPeer(ctx, sponsor, methodApply, slices.Concat(ticket[:], grant), a.node.Trusted)

	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.pending, ticket)
	defer app.challenge.Wipe()
	switch {
	case app.err != nil:
		return nil, app.err
	case err != nil:
		return nil, err
	}
	return aead.Open(nil, app.challenge, labelKey, nil, nil, answer)
}

var errUnknownTicket = errors.New("a different process responds at the node's address")

// serveProve decrypts a sponsor's challenge with the TPM. It does so only for applications that this process has made.
func (a *Applicant) serveProve(ctx context.Context, _ transport.Peer, message []byte) ([]byte, error) {
	ticket, ciphertext, err := cutID(message)
	if err != nil {
		return nil, err
	}
	a.mu.Lock()
	app := a.pending[ticket]
	a.mu.Unlock()
	if app == nil {
		return nil, errUnknownTicket
	}
	challenge, err := tpm.Decrypt(ctx, a.key, labelChallenge, ciphertext)

	a.mu.Lock()
	defer a.mu.Unlock()
	if a.pending[ticket] == nil {
		challenge.Wipe()
		return nil, errors.New("the TPM responded too late")
	}
	app.challenge.Wipe()
	if app.challenge, app.err = challenge, err; err != nil {
		return nil, err
	}
	return proof(challenge), nil
}
