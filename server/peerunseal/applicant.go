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

// applyTimeout is how long one sponsor may take, this node's TPM included.
const applyTimeout = 10 * time.Second

// Applicant is the provider of a node that its peers unseal.
type Applicant struct {
	node Node
	net  Network
	key  tpm.Key
	boot id

	mu   sync.Mutex
	open map[id]*application // guarded by mu, with what it points to: by ticket
}

// application is a call to a sponsor that has not returned yet.
type application struct {
	challenge secret.Bytes // once the TPM has decrypted it
	err       error        // why the TPM has not
}

// NewApplicant returns the provider, which answers sponsors from now on.
func NewApplicant(node Node, net Network, key tpm.Key) *Applicant {
	a := &Applicant{node: node, net: net, key: key, boot: newID(), open: map[id]*application{}}
	net.Handle(methodLook, a.serveLook)
	net.Handle(methodProve, a.serveProve)
	return a
}

// Clusters implements provider.Provider.
func (*Applicant) Clusters(context.Context) []string { return nil }

// Encrypt implements provider.Provider. The ciphertext is a grant.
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

// Decrypt implements provider.Provider. It asks one member after the other to open the grant.
func (a *Applicant) Decrypt(ctx context.Context, _, name string, grant []byte) (secret.Bytes, error) {
	if name != provider.SchemePeer+a.node.Hello().Name {
		return nil, provider.ErrOtherKey
	}
	others := a.node.Others(ctx)
	if len(others) == 0 {
		return nil, errors.New("the cluster has no other node that could unseal this one")
	}
	var refusals []string
	for _, i := range rand.Perm(len(others)) { // members that hang must not use up every attempt
		key, err := a.apply(ctx, others[i], grant)
		switch {
		case err == nil && len(key) == 0: // the sponsor found this node unsealed, and would have unsealed it otherwise
			barrier, _ := a.node.Keys()
			_, key, err = openGrant(barrier, a.node.Hello().Name, grant)
			return key, err
		case err == nil:
			return key, nil
		case errors.Is(err, tpm.ErrOtherKey):
			return nil, provider.ErrOtherKey
		}
		refusals = append(refusals, others[i]+": "+reason(err))
	}
	slices.Sort(refusals)
	return nil, fmt.Errorf("no peer unseals this node (%s)", strings.Join(refusals, "; "))
}

func (a *Applicant) apply(ctx context.Context, sponsor string, grant []byte) (secret.Bytes, error) {
	ctx, cancel := context.WithTimeout(ctx, applyTimeout)
	defer cancel()
	ticket, app := newID(), new(application)
	a.mu.Lock()
	a.open[ticket] = app
	a.mu.Unlock()

	answer, err := a.net.CallPeer(ctx, sponsor, methodApply, slices.Concat(ticket[:], grant), a.node.Trusted)

	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.open, ticket)
	defer app.challenge.Wipe()
	switch {
	case app.err != nil:
		return nil, app.err
	case err != nil:
		return nil, err
	}
	return aead.Open(nil, app.challenge, labelKey, nil, nil, answer)
}

// serveLook says which process answers, and proves that it is unsealed if it is.
func (a *Applicant) serveLook(_ context.Context, _ transport.Peer, message []byte) ([]byte, error) {
	nonce, _, err := cutID(message)
	if err != nil {
		return nil, err
	}
	var token []byte
	if barrier, _ := a.node.Keys(); barrier != nil {
		token, _ = barrier.SealToken(purposeLook, claim(nonce, a.boot, a.node.Hello()), nil) // none when sealed meanwhile
	}
	return slices.Concat(a.boot[:], token), nil
}

var errNotApplied = errors.New("another process of the node answers at its address")

// serveProve has the TPM decrypt a challenge. It does so for this process's own applications only.
func (a *Applicant) serveProve(ctx context.Context, _ transport.Peer, message []byte) ([]byte, error) {
	ticket, ciphertext, err := cutID(message)
	if err != nil {
		return nil, err
	}
	a.mu.Lock()
	app := a.open[ticket]
	a.mu.Unlock()
	if app == nil {
		return nil, errNotApplied
	}
	challenge, err := tpm.Decrypt(ctx, a.key, labelChallenge, ciphertext)

	a.mu.Lock()
	defer a.mu.Unlock()
	if a.open[ticket] == nil {
		challenge.Wipe()
		return nil, errors.New("the TPM answered too late")
	}
	app.challenge.Wipe()
	if app.challenge, app.err = challenge, err; err != nil {
		return nil, err
	}
	return proof(challenge), nil
}
