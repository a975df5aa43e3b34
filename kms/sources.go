package kms

import "embed"

// Sources holds the files of this package that declare messages and error codes. Their comments become the descriptions
// in the OpenAPI document.
//
//go:embed messages*.go errors.go identity.go level.go lifecycle.go specs.go types.go
var Sources embed.FS
