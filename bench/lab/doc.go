// Package lab holds the code that the benchmarks share: building and starting programs, a 'lockstep dev' cluster, a
// cheap closed-loop load generator, readings from /proc and the disk, and statistics.
//
// Cluster.Close returns only when all of the cluster's processes have exited. Nothing here may make a server look
// faster than it is. A failed request is therefore always counted, and a latency runs from the first byte sent to the
// last byte of the response.
package lab
