package testcluster

// Fork excuses a stopped sole voter for electing itself from an old copy of its data directory.
func (c *Cluster) Fork(n *Node) { c.raft.Fork(n.Name) }
