package status

// The check for nodes that cannot connect to each other, and its finer topics.
const (
	peerNetwork       = "peer_network"
	isolated          = "isolated" // The node also has no leader.
	sealedAndIsolated = "sealed_isolated"
)
