// Package consensus runs Raft on this node: its log, its snapshots, its calls, and what this node and the others remember of each other.
//
// It promises that a node that forgot what it acknowledged is part of no majority: if its disk lost something, it neither votes nor stands
// for election until it has everything again. Data that only one node still has is neither cut off nor replaced there.
//
// It knows no leases, no records of members, and not what commands mean. The functions of its [Config] tell the owner of a [Node] what it
// finds out. See DESIGN.md.
package consensus
