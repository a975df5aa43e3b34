// Package auth authenticates callers and decides what they may do. An Authenticator derives a Principal from the
// credentials in a request. Decide makes every authorization decision, as a pure function from a Query to a Decision.
//
// A request must carry exactly one proof of identity. An unknown access key, a disabled access key and a wrong secret
// all cost the same work and return the same error. Decide denies any query that it does not understand. The package
// does not guarantee freshness: a decision is only as current as the directory and the policy that it was given. The
// caller must therefore check the node's lease, and must repeat a denied query on up-to-date state.
//
// The most important invariant is that Decide reads only its Query and reports every record that its decision depends
// on. A write can then be made conditional on those records, so that it fails if the permissions change first.
package auth
