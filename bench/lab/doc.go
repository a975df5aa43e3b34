// Package lab holds the code that the benchmarks share: building and starting programs, a 'lockstep dev' cluster, a
// cheap closed-loop load generator, readings from /proc and the disk, and statistics.
//
// Every process that it starts has ended when Close returns. A failed request is always counted, never dropped. Nothing
// here may make a server look faster than it is, so a latency runs from the first byte sent to the last byte of the
// response.
package lab
