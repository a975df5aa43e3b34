package membership

import (
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// CheckPeer returns an error if the membership records forbid a peer to talk to the members.
func CheckPeer(v *fsm.View, p transport.Peer) error {
	if err := CheckKeyNotRemoved(v, p.Name, p.KeyHash[:]); err != nil {
		return err
	}
	n, _, known := Find(v, p.Name)
	if !known {
		return nil // An unknown node may ask to join.
	}
	return Admit(v, n, p.NodeID, p.KeyHash[:])
}

// Admit returns an error if the node with the given id and certificate key may not talk to the members. n is the record
// for the node's name. The node's other keys are read from v.
func Admit(v *fsm.View, n Node, nodeID string, keyHash []byte) error {
	switch {
	case n.IsRetired(nodeID):
		return rpc.Errorf(rpc.KindRefused, "this instance of node %s was replaced by another: move its data "+
			"directory away and keep it, then start the node to join as a new member", n.Name)
	case n.Allowed:
		return nil
	case n.Removed:
		return rpc.Removedf("node %s was removed; 'lockstep operator allow %s' lets it join again", n.Name, n.Name)
	case n.NodeID == nodeID && len(n.KeyHash) > 0 && !n.HasKey(v, keyHash):
		return rpc.Errorf(rpc.KindRefused, "the certificate of node %s has a different key than before; "+
			"'lockstep operator allow %s' accepts the new key", n.Name, n.Name)
	}
	return nil
}

// CheckMachine returns an error if the peer could not join even with an empty data directory.
func CheckMachine(v *fsm.View, p transport.Peer) error {
	p.NodeID = "new"
	return CheckPeer(v, p)
}
