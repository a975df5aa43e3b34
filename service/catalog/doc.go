// Package catalog is the decrypted in-memory view of the replicated state. While a node is unsealed, the catalog
// decrypts, sorts and indexes the records of the state machine and publishes them as a sequence of immutable Views.
//
// Keys are indexed by ID, and also by due time if the scheduler must act on them. Aliases are indexed by name and by
// key. Grants are indexed by key, by key and grantee, and by retiring principal. Idle keys are kept in a packed form,
// and usage records are decrypted on demand. Key uses that this node has observed stay in memory, outside any View,
// until they are written to the usage records.
//
// A View holds exactly the contents of the records at its log index. Publishing a change costs O(changes x log n), and
// looking up a key that is in use takes constant time regardless of the number of keys. Key material stays encrypted
// until its first use, and is wiped before the catalog publishes a View that no longer contains it. If a record cannot
// be decrypted, an error is logged and only the object that the record describes becomes unavailable. Sealing first
// blocks new readers, then waits for the current readers to finish, and then wipes the decrypted data.
//
// The catalog does not guarantee freshness: a View reflects only the entries that this node has applied. It also makes
// no access decisions; those belong to service/gate.
//
// The most important invariant is that a single goroutine builds the Views, and that data reachable from a published
// View is never modified again.
package catalog
