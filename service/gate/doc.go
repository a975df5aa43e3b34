// Package gate is the pipeline that authenticates, authorizes and audits every operation. The only way to reach a key
// is through Gate.Do. The package knows no operation by name. The packages beside it define their
// own operations (see Handler and Option), and package service assembles them. An API with rules of its own
// supplies them with each call; see Dialect.
//
// A view is an immutable snapshot of the node's decrypted state. To confirm a view is to check with the leader that it
// includes every committed change. To decide a request is to authorize it and compute its result from one view. A guard
// is a precondition of a transaction: it requires that a record is unchanged since it was read.
//
// Do performs these steps in order. It waits until the node has caught up with the state that the caller has already
// seen. It authenticates the caller, validates the request, and decides it. For a change, it then proposes a
// transaction that guards every record that the decision read. Finally it writes the audit record, waits for the other
// members if permissions were revoked, and responds.
//
// The gate guarantees the following:
//
//   - No key is used without the freshness lease, which is checked before the use and again before the response is
//     sent. A cryptographic operation writes no Raft entry.
//   - Any other read, such as DescribeKey, sees every change that was committed before the request arrived, unless the
//     caller accepts a stale read.
//   - A refusal may be due to outdated state. Before the node sends such a refusal, it catches up with the leader and
//     runs the request again. Malformed input is refused at once.
//   - Each item of a batch gets the outcome that a single call would get.
//   - A change starts under the lease or from a confirmed view. Its handler reads through a view that records, and the
//     gate derives the guards from those reads; see service/catalog/DESIGN.md.
//   - A change is retried, for at most 5 s, if one of the records that it read is modified before the commit. On one
//     node, conflicting changes to the same record run one at a time. Across nodes, the cluster layer ensures that each
//     change gets through.
//   - A retry with the same idempotency key gets a response built from the records that the first request wrote.
//   - Every response has an audit record before it is sent, even a refusal.
//
// This table shows the effect of each kind of failure:
//
//	| what failed                             | state      | the caller sees                |
//	|-----------------------------------------|------------|--------------------------------|
//	| audit, before anything was proposed     | unchanged  | audit_blocked                  |
//	| the proposal, definitely                | unchanged  | no_quorum, throttled, ...      |
//	| the proposal, possibly                  | either     | outcome_unknown                |
//	| audit, after the change was applied     | changed    | audit_blocked, which says so;  |
//	|                                         |            | the record is written later    |
//	| the node was sealed after the change    | changed    | outcome_unknown                |
//	| the lease, after a crypto operation     | (no state) | no_lease; the result is wiped  |
//	| members, while a revocation was awaited | changed    | the response, with the members |
//	|                                         |            | that are still awaited         |
//
// Work that no caller requested, such as scheduled rotations and deletions or the writing of usage records, goes
// through Background and Commit. Like a request, such work reads one view that records, and has its own audit record.
//
// The gate does not promise informative errors to callers that cannot be authenticated. It queues only expensive work;
// ARCHITECTURE.md lists every place where a request waits.
//
// The most important invariant is that all inputs of a decision are read from a single view, and that the gate checks
// that this view is recent enough. For a change, the transaction's guards are that check. For a cryptographic
// operation, it is the lease. For any other read, and for a refusal, the view is confirmed with the leader.
//
// Most tests of the gate are in package service, where it has operations to serve.
package gate
