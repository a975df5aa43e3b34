// Package audit writes a node's audit trail. It renders each call as one JSON line with CloudTrail's field names and
// links the lines in a hash chain. A response may be sent only after enough sinks have accepted its line.
//
// Log.Append returns nil only if the required number of sinks have the record. The one exception is an unauthenticated
// caller's refusal, which may merely be counted (see refusalCounter). Every line is valid JSON and contains no newline,
// whatever bytes a caller sent. All sinks get the same lines in the same order. If a sink misses records, the next
// record that it accepts reports the gap. A sink that fails or hangs is reported within the timeout, delays only the
// callers that need it, and is used again once it recovers.
//
// The converse is not guaranteed: a record whose Append failed may still be in a sink, even though its response was
// never sent. If the audited operation changed something although Append failed, Log.Later writes its record as soon as
// possible. Anyone with access to a sink can read its records. The packages that implement the operations decide which
// parameters are recorded; plaintext, ciphertext, secrets and shares never are.
//
// The table shows the effect of a fault on a file sink that is required. If the sink is not required, Append returns
// nil, and a later record in the file explains the gap.
//
//	fault                              in the file             Append
//	write or sync fails                none, some or all       error, to every waiter of the batch
//	write is short                     a torn line             error; the next batch begins a new line
//	write hangs beyond the timeout     unknown                 error at the timeout; later calls fail at once
//	the hung write succeeds            all                     (the error was already returned)
//	write is slow                      all, later              nil, once the write completes
//	rotating, compressing or removing  all, in the same file   nil; reported in Stats and retried later
//	  a file fails
//	process dies                       a prefix, a torn line   no response was sent; one second of counts and
//	                                                           the records queued by Later are lost
//	power fails, durability "write"    a prefix                records of sent responses may be lost, but not
//	                                                           the intents of acknowledged changes
//	file moved, deleted or replaced    all, in the new file    nil; error while the path cannot be opened
//
// The most important invariant is that no response is sent without an audit record.
//
// DESIGN.md describes the design decisions and the formats.
package audit
