package verify_test

import (
	"bytes"
	"crypto/ed25519"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/audit/verify"
	"github.com/lockstep-kms/lockstep/internal/testutil/wait"
	"github.com/lockstep-kms/lockstep/kms"
)

// openLateSink returns a sink whose opening blocks until the test calls arrive.
func openLateSink(t *testing.T, path string) (s audit.Sink, arrive func()) {
	t.Helper()
	hang := make(chan struct{})
	s, err := audit.Open("file:"+path, time.Millisecond, func() (audit.Sink, error) {
		<-hang
		return audit.OpenFile(path, audit.FileOptions{})
	})
	if err != nil {
		t.Fatal(err)
	}
	return s, func() { close(hang) }
}

// A file that cannot be opened at the start counts as a failing sink. Once it opens, it gets a record of what it
// missed. Neither its trail nor another sink's then has a fault, whichever of them had the end of the chain.
func TestSinksThatComeLate(t *testing.T) {
	for _, c := range []struct {
		name    string
		files   []string // files with the records of an earlier run; the first opens late
		require int
		serves  bool // The log accepts records before the late sink opens.
		ahead   bool // The late sink has records that the other lacks.
	}{
		{"the only sink", []string{"one"}, 1, false, false},
		{"one of two", []string{"one", "two"}, 1, true, false},
		{"one of two that has more", []string{"one", "two"}, 1, true, true},
		{"one of two that are required", []string{"one", "two"}, 2, false, true},
		{"beside a new one", []string{"one", "-new"}, 1, true, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			at := func(name string) string { return filepath.Join(dir, strings.Trim(name, "-"), "audit.jsonl") }
			n := &node{t: t, key: ed25519.NewKeyFromSeed(bytes.Repeat([]byte{7}, 32)), clock: &clock{now: time.Date(2026, 11, 26, 20, 0, 0, 0, time.UTC)}}
			run := func(require int, sinks ...audit.Sink) *audit.Log {
				l, err := audit.New(audit.Options{Sinks: sinks, Require: require, Node: "n1", Now: n.clock.read})
				n.must(err)
				n.log = l
				return l
			}
			open := func(name string) audit.Sink {
				n.must(os.MkdirAll(filepath.Dir(at(name)), 0o700))
				s, err := audit.OpenFile(at(name), audit.FileOptions{})
				n.must(err)
				return s
			}
			var before []audit.Sink
			for _, name := range c.files {
				if !strings.HasPrefix(name, "-") {
					before = append(before, open(name))
				}
			}
			l := run(len(before), before...)
			l.SetSigner(signer{n.key})
			n.calls(20)
			n.sign()
			n.must(l.Close())
			if c.ahead {
				l := run(1, open("one"))
				l.SetSigner(signer{n.key})
				n.calls(7)
				n.sign()
				n.must(l.Close())
			}

			first, arrive := openLateSink(t, at("one"))
			sinks := []audit.Sink{first}
			for _, name := range c.files[1:] {
				sinks = append(sinks, open(name))
			}
			l = run(c.require, sinks...)
			l.SetSigner(signer{n.key})
			if err := l.Append(&audit.Record{Time: n.clock.read(), Name: "Early", Node: "n1"}); (err == nil) != c.serves || err != nil && kms.CodeOf(err) != kms.CodeAuditBlocked {
				t.Fatalf("before it comes: %v", err)
			}
			if _, all := l.Found(); all {
				t.Error("the log knows what the late one has")
			}
			arrive()
			wait.Until(t, "the log to get there", func() bool {
				return l.Healthy() == nil && l.Stats().Sinks[0].Healthy
			})
			if _, all := l.Found(); !all || n.foundSeq() < n.head.Seq {
				t.Errorf("the files had records up to %d, and %d was signed", n.foundSeq(), n.head.Seq)
			}
			n.anchorFound()
			n.calls(5)
			n.sign()
			n.must(l.Close())
			for _, name := range c.files {
				r, err := verify.Files([]verify.File{{Name: name,
					Open: func() (io.ReadCloser, error) { return os.Open(at(name)) }}}, verify.Options{Sink: at(name)})
				n.must(err)
				if f := r.Faults(); len(f) != 0 {
					t.Errorf("%s: %v", name, f)
				}
			}
		})
	}
}

// A sink whose late opening fails is retried.
func TestLateSinkFailsFirst(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.jsonl")
	hang, tries := make(chan struct{}), 0
	s, err := audit.Open("file:"+path, time.Millisecond, func() (audit.Sink, error) {
		<-hang
		if tries++; tries == 1 {
			return nil, errors.New("stale file handle")
		}
		return audit.OpenFile(path, audit.FileOptions{})
	})
	if err != nil {
		t.Fatal(err)
	}
	l, err := audit.New(audit.Options{Sinks: []audit.Sink{s}})
	if err != nil {
		t.Fatal(err)
	}
	close(hang)
	wait.Until(t, "the log to get there", func() bool { return l.Healthy() == nil })
	if err := l.Close(); err != nil {
		t.Error(err)
	}
}
