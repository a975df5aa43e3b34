// Package limit limits the load that one caller can put on a node. Backoff delays the responses to failed
// authentication. Quota limits the request rate of an identity. Source determines the client's address, for these
// limits and for the audit trail.
//
// Memory use is bounded by the configuration, whatever callers send. No caller-chosen data is stored, only hashes with
// a per-process seed. A successful request normally takes no lock. The exceptions are an identity with recent failures,
// and an identity's first request after a pause. The package does not prevent guessing of secrets; that depends on
// their length. Nodes share no state, so a caller that spreads its requests over n nodes gets n times the quota.
//
// The most important invariant is that Backoff never delays or refuses a correct credential. The caller verifies the
// credential first and consults Backoff only after a failure, so nobody can lock out another user.
package limit
