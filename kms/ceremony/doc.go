// Package ceremony has the requests and answers of what operators do to a cluster as a whole: rekeys, backups and restores, unsealing by a
// provider, and following the destruction of keys. The operations are in the table of package kms.
package ceremony

import "embed"

// Sources are the files that declare messages: see kms.Sources.
//
//go:embed *.go
var Sources embed.FS
