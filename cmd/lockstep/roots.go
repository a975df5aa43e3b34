package main

import (
	"bytes"
	"crypto/x509"
	"os"
	"runtime"
	"strings"

	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// systemBundles are where crypto/x509 looks first on Linux: the files of Debian and of Fedora.
var systemBundles = []string{"/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt"}

// hasSystemRoots reports whether the fallback roots would certainly go unused. Parsing them takes milliseconds, which
// every command would pay.
func hasSystemRoots(bundles []string) bool {
	if runtime.GOOS != "linux" || strings.Contains(os.Getenv("GODEBUG"), "x509usefallbackroots") {
		return false
	}
	if file := os.Getenv("SSL_CERT_FILE"); file != "" {
		bundles = []string{file}
	}
	for _, name := range bundles {
		if f, err := os.Open(name); err == nil {
			start := make([]byte, 4096)
			n, _ := f.Read(start)
			f.Close()
			return bytes.Contains(start[:n], []byte("-----END CERTIFICATE-----"))
		}
	}
	return false
}

// fallbackRoots returns the root certificates for systems that have none, such as the container image.
func fallbackRoots() *x509.CertPool {
	pool := x509.NewCertPool()
	for root := range bundle.Roots() {
		if cert, err := x509.ParseCertificate(root.Certificate); err == nil {
			pool.AddCertWithConstraint(cert, root.Constraint)
		}
	}
	return pool
}
