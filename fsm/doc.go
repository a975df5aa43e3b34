// Package fsm is the replicated state machine. Its only job is to turn the Raft log into records.
//
// A record maps (kind, id) to (revision, encrypted body). A transaction is based on data that was read earlier. Its
// guards are conditions that this data has not changed. If all guards hold, the transaction writes its records.
// Otherwise it does nothing.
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
// knows nothing of keys, names or policies. It does not read a clock. Its only time is the log time, which is the
// highest timestamp that a leader has put on a command. Log time goes back only on request (see SetBackID).
//
// The most important invariant is that applying a command depends only on the state and the command. It must not use a
// clock, randomness, map order, configuration or anything else local to the node. determinism_test.go scans the source
// for violations. An unknown command stops the node, because guessing would silently make the nodes' states diverge.
package fsm
