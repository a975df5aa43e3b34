// Package cluster implements a node's participation in the cluster. It forms the cluster, forwards proposals to the
// leader and returns their outcomes, and reports how fresh this node's view is.
//
// The package guarantees the following:
//
//   - A proposal is applied at most once, however often it is resent. A definite failure is distinguished from an
//     unknown outcome: an error says "not applied" only when that is certain (see rpc.Kind).
//   - While a lease is valid, this node's catalog contains every change that was acknowledged before the lease was
//     taken. After Confirm succeeds, the catalog contains every change that was acknowledged before Confirm was called.
//   - A list of expected peers forms exactly one cluster, in whatever order the peers start. A wiped node replaces its
//     dead previous incarnation. A removed name cannot rejoin until it is allowed again.
//   - A node that is cut off, is quarantined, or lacks a working disk or a correct clock reports this in its [Status],
//     and leads only for as long as it takes to hand leadership over.
//
// The package does not guarantee availability or that a node's clock is right, but it limits the harm that a wrong
// clock can do. It knows nothing about keys or their names, because transactions are opaque to it.
//
// The most important invariant is that a leader returns a read index only after a majority of the voters have stated,
// since the request arrived, that they have seen no later term. See DESIGN.md.
package cluster
