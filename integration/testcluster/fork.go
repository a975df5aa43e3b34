package testcluster

// Fork excuses a stopped sole voter for electing itself from an old copy of its data directory.
func (c *Cluster) Fork(n *Node) { c.raft.Fork(n.Name) }

// EndInvariants stops checking Raft's invariants, which cannot hold once a majority has lost data.
func (c *Cluster) EndInvariants() { c.raft.End() }
