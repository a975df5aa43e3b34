// Package peerunseal lets an unsealed node, the sponsor, unseal a member that was restarted, the applicant. DESIGN.md has the protocol.
//
// It promises that no disk, TPM or certificate unseals a node by this way, nor all three together: it also takes a running, unsealed node that
// has seen the applicant unsealed minutes ago, at the same address. The sponsor's audit record is written before a key leaves it.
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
	methodLook  = "seal.peer.look"  // sponsor to applicant: nonce -> boot | token, which only an unsealed node adds
	methodApply = "seal.peer.apply" // applicant to sponsor: ticket | grant -> the wrapper key, encrypted under the challenge
	methodProve = "seal.peer.prove" // sponsor to applicant: ticket | challenge, encrypted to the TPM -> MAC under the challenge
)

const (
	purposeLook    = "peer-unseal/look/1"
	labelChallenge = "lockstep/peer-unseal/challenge/1"
	labelProof     = "lockstep/peer-unseal/proof/1"
	labelKey       = "lockstep/peer-unseal/key/1"
)

// Node is the node that both roles run on.
type Node interface {
	// Hello is what this node tells others of itself.
	Hello() transport.Hello
	// Keys returns this node's barrier and the wrappers that count now. The barrier is nil while the node is sealed or is being sealed.
	Keys() (*seal.Barrier, []seal.Wrapper)
	// Others names the other members.
	Others(ctx context.Context) []string
	// Trusted returns nil for a member with its present node id and certificate key.
	Trusted(transport.Peer) error
	// Confirm returns nil once this node knows every change that was acknowledged before the call.
	Confirm(ctx context.Context) error
	// Record writes the audit record of an application, which is granted when refusal is nil. It returns why it could not.
	Record(ctx context.Context, applicant transport.Peer, refusal error) error
	// Uptime is a clock that nobody sets, and that goes on while the machine is suspended.
	Uptime() time.Duration
}

// Network is the part of *transport.Transport that is needed here.
type Network interface {
	Handle(method string, h transport.Handler)
	CallPeer(ctx context.Context, name, method string, payload []byte, accept func(transport.Peer) error) ([]byte, error)
}

// id is a random value: a nonce, a ticket, or the name of one run of a node's process, its boot.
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

// claim is what a node's token in answer to a look is bound to. With the address in it, nobody can pass the token off as coming from elsewhere.
func claim(nonce, boot id, h transport.Hello) []byte {
	return fmt.Appendf(nil, "%x %x %q %q %q", nonce, boot, h.Name, h.NodeID, h.PeerAddr)
}

// proof shows that the challenge was decrypted, without revealing it.
func proof(challenge []byte) []byte {
	h := hmac.New(sha256.New, challenge)
	h.Write([]byte(labelProof))
	return h.Sum(nil)
}

// reason returns what the other node said, or why it said nothing.
func reason(err error) string {
	if remote, ok := errors.AsType[*transport.RemoteError](err); ok {
		return remote.Message
	}
	return err.Error()
}
