// Package ceremony defines the requests and responses of cluster-wide operator tasks: rekeying, backup and restore,
// auto-unseal through a provider, and tracking the destruction of keys. The operations themselves are declared in
// package kms.
package ceremony

import "embed"

// Sources holds the files that declare messages. See kms.Sources.
//
//go:embed *.go
var Sources embed.FS
