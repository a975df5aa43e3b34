// Package integration holds scenario tests that check the product's guarantees on real clusters under faults. Each
// scenario runs at least once in `go test ./...`. The build tag long adds variants with many rounds.
package integration
