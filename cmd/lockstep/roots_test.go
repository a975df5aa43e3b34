package main

import (
	"crypto/x509"
	"encoding/pem"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"golang.org/x/crypto/x509roots/fallback/bundle"
)

func TestFallbackRootsAreLeftOutOnlyBesideOthers(t *testing.T) {
	t.Setenv("SSL_CERT_FILE", "")
	file := filepath.Join(t.TempDir(), "roots")
	bundles := []string{file}
	if hasSystemRoots(bundles) || os.WriteFile(file, nil, 0o600) != nil || hasSystemRoots(bundles) {
		t.Error("a missing or empty bundle counts")
	}
	root := &pem.Block{Type: "CERTIFICATE", Bytes: slices.Collect(bundle.Roots())[0].Certificate}
	if os.WriteFile(file, pem.EncodeToMemory(root), 0o600) != nil ||
		hasSystemRoots(bundles) != (runtime.GOOS == "linux") {
		t.Error("a bundle does not count")
	}
	t.Setenv("SSL_CERT_FILE", "elsewhere")
	if hasSystemRoots(bundles) {
		t.Error("a bundle counts that crypto/x509 does not read")
	}
	if fallbackRoots().Equal(x509.NewCertPool()) {
		t.Error("there are no fallback roots")
	}
}

// The setting has no effect on Linux, so the test reads it from the build.
func TestCertFileVariableKeepsThePlatformTrustStore(t *testing.T) {
	build, ok := debug.ReadBuildInfo()
	if !ok {
		t.Fatal("the binary has no build information")
	}

	var defaults []string
	for _, setting := range build.Settings {
		if setting.Key == "DefaultGODEBUG" {
			defaults = strings.Split(setting.Value, ",")
		}
	}

	const want = "x509sslcertoverrideplatform=0"
	if !slices.Contains(defaults, want) {
		t.Errorf("the GODEBUG defaults are %q, want %s among them", defaults, want)
	}
}
