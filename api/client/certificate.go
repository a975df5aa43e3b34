package client

import (
	"bytes"
	"context"
	"crypto/tls"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"
)

const (
	renewalInterval = time.Second
	renewalWait     = 200 * time.Millisecond // A hung file system must not stop calls.
	maxPEMBytes     = 16 << 20
)

// RenewedCertificate returns a function for [Config.Certificate]. The function returns first, which the caller has
// just read from the two PEM files, until they hold another complete pair whose certificate is valid at that time. It
// checks them at most once a second. It reads only regular files whose owners have not changed.
func RenewedCertificate(first tls.Certificate, certFile, keyFile string) func() *tls.Certificate {
	r := &renewal{current: &first, checked: time.Now()}
	for i, name := range []string{certFile, keyFile} {
		path, err := filepath.Abs(name)
		info, statErr := os.Stat(path)
		if err != nil || statErr != nil || !info.Mode().IsRegular() {
			return func() *tls.Certificate { return &first }
		}
		r.files[i] = watchedFile{path, info}
	}
	return r.get
}

type renewal struct {
	files [2]watchedFile // the certificate and the key

	mu       sync.Mutex
	current  *tls.Certificate // guarded by mu
	checked  time.Time        // guarded by mu
	checking context.Context  // guarded by mu: done when callers need wait no longer; nil between checks
}

func (r *renewal) get() *tls.Certificate {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.checking == nil && time.Since(r.checked) >= renewalInterval {
		var cancel func()
		r.checking, cancel = context.WithTimeout(context.Background(), renewalWait)
		go r.check(cancel)
	}

	if checking := r.checking; checking != nil {
		r.mu.Unlock()
		<-checking.Done()
		r.mu.Lock()
	}
	return r.current
}

func (r *renewal) check(done func()) {
	defer done()
	chain, key := r.files[0].read(), r.files[1].read()
	defer clear(key)
	pair, err := tls.X509KeyPair(chain, key)
	isWhole := bytes.Count(chain, []byte("-----BEGIN CERT")) == len(pair.Certificate) // It skips a cut-off issuer.
	now := time.Now()
	isValid := err == nil && !now.Before(pair.Leaf.NotBefore) && !now.After(pair.Leaf.NotAfter)

	r.mu.Lock()
	defer r.mu.Unlock()
	if isValid && isWhole && !slices.EqualFunc(pair.Certificate, r.current.Certificate, bytes.Equal) {
		r.current = &pair
	}
	r.checked = time.Now()
	r.checking = nil
}

type watchedFile struct {
	path  string
	first fs.FileInfo
}

// read returns nil if the file is unreadable, or may no longer be trusted.
func (f watchedFile) read() []byte {
	if info, err := os.Stat(f.path); err != nil || !info.Mode().IsRegular() { // Opening a pipe would block.
		return nil
	}
	file, err := os.Open(f.path)
	if err != nil {
		return nil
	}
	defer file.Close()

	info, err := file.Stat()
	if err != nil || ownerOf(info) != ownerOf(f.first) {
		return nil
	}
	content, _ := io.ReadAll(io.LimitReader(file, maxPEMBytes))
	return onlyASCII(content)
}
