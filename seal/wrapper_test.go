package seal

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

// wrapped returns a configuration that key can open in addition to the shares.
func wrapped(t *testing.T, b *Barrier, c Config, key []byte) Config {
	t.Helper()
	root, err := b.Wrap(key)
	if err != nil {
		t.Fatal(err)
	}
	c, err = b.WithWrappers(c, []Wrapper{{Name: "file:a", Made: 1, Epoch: 1, Key: []byte("ciphertext"), Root: root}})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestWrapper(t *testing.T) {
	c, texts, b := newSet(t, 2, 3)
	record, _, err := b.Seal(3, "id", 1, []byte("text"))
	if err != nil {
		t.Fatal(err)
	}
	key := bytes.Repeat([]byte{7}, keySize)
	c = wrapped(t, b, c, key)
	body, err := c.Encode()
	if err != nil {
		t.Fatal(err)
	}
	if c, err = DecodeConfig(body); err != nil {
		t.Fatal(err)
	}
	for way, open := range map[string]func() (*Barrier, error){
		"the key":    func() (*Barrier, error) { return c.Unwrap(c.Wrappers[0], key, false) },
		"the shares": func() (*Barrier, error) { return c.Open(texts[:2], false) },
	} {
		opened, err := open()
		if err != nil {
			t.Fatalf("%s: %v", way, err)
		}
		if plain, err := opened.Open(3, "id", 1, record); err != nil || string(plain) != "text" {
			t.Errorf("%s: %q, %v", way, plain, err)
		}
		opened.Wipe()
	}
	if _, err := c.Unwrap(c.Wrappers[0], bytes.Repeat([]byte{8}, keySize), false); !isConfigError(err) {
		t.Errorf("another key: %v", err)
	}
	// An attacker who can write the log can change a wrapper's epoch, but unwrapping then fails.
	changed := c
	changed.Wrappers = []Wrapper{c.Wrappers[0]}
	changed.Wrappers[0].Epoch = 2
	if _, err := changed.Unwrap(changed.Wrappers[0], key, false); !isConfigError(err) {
		t.Errorf("another epoch: %v", err)
	}
}

// A rekey removes the wrappers of all providers, even if the root key stays the same.
func TestRekeyDropsWrappers(t *testing.T) {
	for _, sharesOnly := range []bool{false, true} {
		c, _, b := newSet(t, 2, 3)
		key := bytes.Repeat([]byte{7}, keySize)
		c = wrapped(t, b, c, key)
		next, _, err := b.Rekey(c, Params{Shares: 3, Threshold: 2}, sharesOnly)
		if err != nil {
			t.Fatal(err)
		}
		if len(next.Wrappers) != 0 {
			t.Errorf("shares only %v: %d wrappers are left", sharesOnly, len(next.Wrappers))
		}
		if _, err := next.Unwrap(c.Wrappers[0], key, false); err == nil && !sharesOnly {
			t.Error("the old wrapper opens the new configuration")
		}
	}
}

func TestWrapperBounds(t *testing.T) {
	c, _, b := newSet(t, 2, 3)
	c = wrapped(t, b, c, bytes.Repeat([]byte{7}, keySize))
	good := c.Wrappers[0]
	var many []Wrapper
	for i := range MaxWrappers + 1 {
		w := good
		w.Name = fmt.Sprint(i)
		many = append(many, w)
	}
	if _, err := b.WithWrappers(c, many); kms.CodeOf(err) != kms.CodeLimitExceeded {
		t.Errorf("%d wrappers: %v", len(many), err)
	}
	if _, err := b.WithWrappers(c, many[1:]); err != nil {
		t.Errorf("%d wrappers: %v", len(many)-1, err)
	}
	for name, change := range map[string]func(*Wrapper){
		"no name":    func(w *Wrapper) { w.Name = "" },
		"long name":  func(w *Wrapper) { w.Name = string(make([]byte, maxWrapperName+1)) },
		"no key":     func(w *Wrapper) { w.Key = nil },
		"long key":   func(w *Wrapper) { w.Key = make([]byte, maxWrapperKey+1) },
		"short root": func(w *Wrapper) { w.Root = w.Root[1:] },
	} {
		w := good
		change(&w)
		if _, err := b.WithWrappers(c, []Wrapper{w}); !isConfigError(err) {
			t.Errorf("%s: %v", name, err)
		}
	}
	b.Wipe()
	if _, err := b.Wrap(make([]byte, keySize)); kms.CodeOf(err) != kms.CodeSealed {
		t.Errorf("a wiped barrier: %v", err)
	}
}
