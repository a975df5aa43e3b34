// Package availability runs 3,000 clients against a cluster with default settings, while each node in turn is
// restarted, killed and frozen. docs/design/performance.md has the method and the results. Another test sends bursts of
// 5,000 requests through the shipped HAProxy configurations.
//
// These tests need HAProxy, an idle machine and the build tag long:
//
//	go test -tags long -v -timeout 20m ./availability
//
// The flags -clients and -burst set other numbers of clients.
package availability
