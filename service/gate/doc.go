// Package gate is the pipeline that authenticates, authorizes and audits every operation. The only way to reach a key
// is through Gate.Do. The package knows no operation by name. Packages keys, crypto, iam and operator each define their
// own operations (see Handler and Option), and package service assembles them.
//
// Do performs these steps in order. It waits for the index that the caller has already seen, authenticates the caller,
// validates the request, and resolves each name once. It then authorizes and decides the request on one immutable view.
// It computes the result, or proposes a transaction that guards every record the decision read. Finally it writes the
// audit record, waits for the other members if permissions were revoked, and responds.
//
// The gate guarantees the following:
//
//   - No key is used without the freshness lease, which is checked before the use and again before the response is
//     sent. A cryptographic operation writes no Raft entry.
//   - A control read returns a state that was confirmed after the request arrived, unless the caller accepts a stale
//     read.
//   - A refusal that a stale view could have caused is sent only after the node has confirmed its view and has
//     authenticated and decided the request again. Malformed input is refused at once.
//   - Each item of a batch gets the outcome that a single call would get.
//   - A change is decided again, for at most 5 s, whenever a record that the decision read has changed. On one node,
//     conflicting changes to the same record take turns. Across nodes, the cluster layer ensures that each change gets
//     through.
//   - A retry with the same idempotency key gets a response built from the records that the first request wrote.
//   - No response is sent without an audit record, not even a refusal.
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
// Work that no caller requested (scheduled rotations and deletions, usage records, heads of audit trails) goes through
// Background and Commit. Like a request, such work is decided on a view, guards the key, and has its own audit record.
//
// The gate does not promise informative errors to callers that cannot be authenticated. It also does not limit the
// number of concurrent requests; the doors do.
//
// The most important invariant is that all inputs of a decision are read from a single view. They are then guarded (for
// a change), covered by the lease (for cryptography) or confirmed (for a read or a refusal).
package gate
