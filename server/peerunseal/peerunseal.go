// Package peerunseal lets an unsealed node (the sponsor) unseal a restarted member (the applicant). DESIGN.md describes
// the protocol.
//
// A node's disk, TPM and certificate are not enough to unseal it this way, even together. A running sponsor is needed
// too. It must have seen the applicant unsealed at the same address within the last few minutes. The sponsor writes an
// audit record before it releases a key.
package peerunseal

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/transport"
)

// Calls between nodes.
const (
	methodProbe = "seal.peer.look"  // sponsor to any member: nonce -> boot id | token (only if unsealed)
	methodApply = "seal.peer.apply" // applicant to sponsor: ticket | grant -> the wrapper key, encrypted under the challenge
	methodProve = "seal.peer.prove" // sponsor to applicant: ticket | challenge, encrypted to the TPM -> MAC under the challenge
)

const (
	purposeProbe   = "peer-unseal/look/1"
	labelChallenge = "lockstep/peer-unseal/challenge/1"
	labelProof     = "lockstep/peer-unseal/proof/1"
	labelKey       = "lockstep/peer-unseal/key/1"
)

// Node is the node that both roles run on.
type Node interface {
	// Hello returns the identity that this node presents to its peers.
	Hello() transport.Hello
	// Keys returns the Barrier that holds this node's keyring, and the currently valid auto-unseal entries (wrappers)
	// of the seal configuration. The Barrier is nil while the node is sealed or is being sealed.
	Keys() (*seal.Barrier, []seal.Wrapper)
	// Others returns the names of the other members.
	Others(ctx context.Context) []string
	// Unseen returns the other members that this node has not seen unsealed at their present address.
	Unseen() []string
	// SeenUnsealed reports that a member has proved that it is unsealed, and has the given address.
	SeenUnsealed(name, addr string)
	// Trusted returns nil if the peer is a member and presents that member's current node id and certificate key.
	Trusted(transport.Peer) error
	// Confirm returns nil once this node knows every change that was acknowledged before the call.
	Confirm(ctx context.Context) error
	// Record writes the audit record for a peer's request to be unsealed. A nil refusal means that the request was
	// granted.
	Record(ctx context.Context, applicant transport.Peer, refusal error) error
	// Uptime reads a clock that cannot be set and that keeps running while the machine is suspended.
	Uptime() time.Duration
}

// Network is the subset of *transport.Transport that this package uses.
type Network interface {
	Handle(method string, permitted transport.Callers, h transport.Handler)
	CallPeer(ctx context.Context, name, method string, payload []byte, accept func(transport.Peer) error) ([]byte, error)
}

// id is a random value: a nonce, a ticket, or a boot id, which identifies one run of a node's process.
type id [16]byte

func newID() (i id) {
	rand.Read(i[:])
	return i
}

// maxMessage is well above the length of every message.
const maxMessage = 1024

// cutID splits a message that begins with an id.
func cutID(message []byte) (first id, rest []byte, err error) {
	if len(message) < len(first) || len(message) > maxMessage {
		return first, nil, errors.New("the message cannot be read")
	}
	return id(message), message[len(first):], nil
}

// probeClaim returns the data to which the token in a probe response is bound. It includes the node's address, so that
// the token cannot be presented from another address.
func probeClaim(nonce, boot id, h transport.Hello) []byte {
	return fmt.Appendf(nil, "%x %x %q %q %q", nonce, boot, h.Name, h.NodeID, h.PeerAddr)
}

// proof shows that the challenge was decrypted, without revealing it.
func proof(challenge []byte) []byte {
	h := hmac.New(sha256.New, challenge)
	h.Write([]byte(labelProof))
	return h.Sum(nil)
}

// errorMessage returns the other node's error message, or the local error if that node did not respond.
func errorMessage(err error) string {
	if remote, ok := errors.AsType[*transport.RemoteError](err); ok {
		return remote.Message
	}
	return err.Error()
}
