// The directive below turns FIPS 140-3 mode off by default. A build with the certified FIPS module would otherwise
// start in that mode, in which some key specs do not work. Set GODEBUG=fips140=on in the environment to turn it on.

//go:debug fips140=off

// On macOS and Windows, SSL_CERT_FILE and SSL_CERT_DIR must not replace the system's trust store. Earlier releases
// ignore them there, so a user may have set them for other programs.

//go:debug x509sslcertoverrideplatform=0

// Command lockstep is the whole product in one binary: the node, the operator's tools and a client. Its commands are
// thin wrappers that read flags, call package server or package client, and print the result.
package main

import (
	"context"
	"crypto/x509"
	"os"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/filecmd"
	"github.com/lockstep-kms/lockstep/server/memory"
)

func main() {
	memory.FollowCgroup(context.Background()) // Commands that read a data directory need it as much as a node.
	if !hasSystemRoots(systemBundles) {
		x509.SetFallbackRoots(fallbackRoots())
	}
	if filecmd.IsPlugin(os.Args[0]) {
		app := &cli.App{Streams: cli.SystemStreams(), Version: version}
		os.Exit(filecmd.RunPlugin(context.Background(), app, os.Args[1:]))
	}
	os.Exit(run(context.Background(), os.Args[1:], cli.SystemStreams()))
}
