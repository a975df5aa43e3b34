// Package catalog is the opened view of the replicated state: while a node is unsealed, the records
// of its state machine, decrypted, ordered and indexed, as a sequence of immutable Views.
//
// Keys are ordered by id, and those that the scheduler has to look at by time; aliases by name and by key; grants by key, by key and
// grantee, and by who may retire them. Idle keys are kept packed, and usage records are opened when asked for.
// What this node itself notes of a key's use is in memory and
// not in a View, until it is written to those records.
//
// It promises that a View has exactly what the records had at its index. Publishing a change costs O(changes x log n), and a look-up of a
// key in use costs the same, whatever the number of keys. Key material stays sealed until its first use, and is wiped before a View is
// published whose records no longer have it. A record that does not open makes only the object that it describes unavailable, with an alarm
// in the log. Sealing closes the gate first, lets those who use the view finish, and wipes then.
//
// It promises no freshness: a View is as old as what this node has applied. And it decides nothing:
// who may see what is for service/gate.
//
// The invariant that matters most: one goroutine changes the working trees, and what a published View refers to is never changed again.
package catalog
