// Package availability runs 3,000 clients against a cluster with default settings, while each node in turn is
// restarted, killed and frozen. docs/design/performance.md has the method and the results.
//
// The test needs HAProxy, an idle machine and the build tag long:
//
//	go test -tags long -v -timeout 20m ./availability
//
// The flag -clients sets another number of clients.
package availability
