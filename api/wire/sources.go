package wire

import "embed"

// Sources holds the files of this package that declare messages. Their comments become the descriptions in the OpenAPI
// document.
//
//go:embed system.go warnings.go
var Sources embed.FS
