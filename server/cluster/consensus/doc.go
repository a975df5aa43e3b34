// Package consensus runs Raft on this node. It manages the log, the snapshots, Raft's RPCs, and the progress that the
// nodes remember about each other.
//
// It guarantees that only Raft's main loop changes this node's term or role, so a term has at most one leader.
//
// It also guarantees that a node that has lost acknowledged data does not count toward any majority. Such a node
// neither votes nor stands for election until it has all the data again. If acknowledged data survives on only one
// node, that node does not let a leader truncate or overwrite it.
//
// The package knows nothing about leases, member records or the meaning of commands. It reports its findings to the
// owner of a [Node] through the callbacks in [Config]. See DESIGN.md.
package consensus
