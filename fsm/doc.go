// Package fsm is the replicated state machine. Its only job is to turn the Raft log into records.
//
// A record maps (kind, id) to (revision, encrypted body). A transaction writes its records only if all of its guards
// still hold, and otherwise does nothing. Guards cover the data that the transaction's decision read.
//
// The package guarantees that:
//   - The same log produces the same state and the same digest on every node.
//   - A transaction is applied completely or not at all, and only once, however often it is proposed within its retry
//     window.
//   - No (kind, id, revision) is ever written twice.
//   - A View never changes and never shows a partly applied command.
//   - A snapshot is restored only if all of it has been verified.
//
// The package does not provide confidentiality: bodies arrive already encrypted. It does not interpret records, so it
// knows nothing of keys, names or policies. It does not keep time: log time is the leader's timestamp, and it never
// goes back.
//
// The most important invariant is that applying a command depends only on the state and the command. It must not use a
// clock, randomness, map order, configuration or anything else local to the node. determinism_test.go scans the source
// for violations. An unknown command stops the node, because guessing would silently make the nodes' states diverge.
package fsm
