package cluster

import "time"

// Member is one member of the cluster as the leader sees it.
type Member struct {
	ID           string `cbor:"1,keyasint"`
	Name         string `cbor:"2,keyasint"`
	APIAddr      string `cbor:"3,keyasint"`
	PeerAddr     string `cbor:"4,keyasint"`
	Version      string `cbor:"5,keyasint"`
	FeatureLevel uint32 `cbor:"6,keyasint"`
	Voter        bool   `cbor:"7,keyasint"`
	Leader       bool   `cbor:"8,keyasint"`
	Sealed       bool   `cbor:"9,keyasint"`
	Healthy      bool   `cbor:"10,keyasint"` // recently heard from, and reporting no trouble
	Applied      uint64 `cbor:"11,keyasint"`
	Trouble      string `cbor:"12,keyasint,omitempty"` // why the member is not healthy
	Demoted      bool   `cbor:"13,keyasint,omitempty"` // an operator removed its vote
	Replica      bool   `cbor:"14,keyasint,omitempty"` // configured to have no vote
	Site         string `cbor:"15,keyasint,omitempty"`
	Standby      bool   `cbor:"16,keyasint,omitempty"` // a switchover or failover gave the votes to others
	Away         bool   `cbor:"17,keyasint,omitempty"` // has a site, and misses the leader's heartbeats
	Unreachable  bool   `cbor:"18,keyasint,omitempty"` // has not responded to the leader for maxSilence

	// LeaseLeft is how long it can serve without contact. It is nil unless a leader reported it.
	LeaseLeft *time.Duration `cbor:"19,keyasint,omitempty"`

	LowOnSpace bool `cbor:"20,keyasint,omitempty"` // its Trouble is a lack of disk space
	Silent     bool `cbor:"21,keyasint,omitempty"` // its Trouble is that it has not polled lately
}
