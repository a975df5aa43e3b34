package seekgzip

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
)

func must(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func neverStop() error { return nil }

// lines returns n bytes of text that looks like a trail.
func lines(n int) []byte {
	var b bytes.Buffer
	for i := 0; b.Len() < n; i++ {
		fmt.Fprintf(&b, `{"eventName":"Encrypt","seq":%d,"hash":"%x"}`+"\n", i, rand.Uint64())
	}
	return b.Bytes()[:n]
}

func packed(t testing.TB, text []byte) []byte {
	t.Helper()
	var out bytes.Buffer
	must(t, Write(&out, bytes.NewReader(text), int64(len(text)), neverStop))
	return out.Bytes()
}

func zipped(t testing.TB, text []byte) []byte {
	t.Helper()
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	_, err := w.Write(text)
	must(t, err, w.Close())
	return out.Bytes()
}

// A file reads the same at every offset whether it is plain, packed or gzipped, and any gzip program can read it whole.
func TestAnyPlace(t *testing.T) {
	for _, size := range []int{0, 1, minBlock - 1, minBlock, minBlock + 1, 3*minBlock + 77} {
		text := lines(size)
		for name, file := range map[string][]byte{"plain": text, "packed": packed(t, text), "gzip": zipped(t, text)} {
			got, err := New(bytes.NewReader(file), int64(len(file)))
			must(t, err)
			zip, ours := got.Compressed()
			if zip != (name != "plain") || ours != (name == "packed") {
				t.Errorf("%s of %d bytes: compressed %v, ours %v", name, size, zip, ours)
			}
			if zip {
				r, err := gzip.NewReader(bytes.NewReader(file))
				must(t, err)
				if all, err := io.ReadAll(r); err != nil || !bytes.Equal(all, text) {
					t.Errorf("%s of %d bytes: others read %d bytes, %v", name, size, len(all), err)
				}
			}
			if has, err := got.Size(); err != nil || has != int64(size) {
				t.Errorf("%s of %d bytes: it has %d, %v", name, size, has, err)
			}
			for range 50 {
				at, b := rand.IntN(size+2), make([]byte, 1+rand.IntN(2*minBlock))
				n, err := got.ReadAt(b, int64(at))
				want := text[min(at, size):min(at+len(b), size)]
				if !bytes.Equal(b[:n], want) || (n < len(b)) != (err == io.EOF) || err != nil && err != io.EOF {
					t.Fatalf("%s of %d bytes, %d at %d: %d, %v", name, size, len(b), at, n, err)
				}
			}
		}
	}
}

// A flipped bit is an error. So is truncation, unless it leaves whole gzip members. Damage never yields different text.
func TestDamage(t *testing.T) {
	text := lines(2*minBlock + 5)
	for name, file := range map[string][]byte{"packed": packed(t, text), "gzip": zipped(t, text)} {
		read := func(file []byte) ([]byte, error) {
			got, err := New(bytes.NewReader(file), int64(len(file)))
			if err != nil {
				return nil, err
			}
			b := make([]byte, len(text)+1)
			n, err := got.ReadAt(b, 0)
			return b[:n], err
		}
		for range 300 {
			i := 10 + rand.IntN(len(file)-10) // The header of the first gzip member has fields that are not read.
			bad := bytes.Clone(file)
			bad[i] ^= 1 << rand.IntN(8)
			if all, err := read(bad); err == io.EOF && !bytes.Equal(all, text) {
				t.Fatalf("%s: byte %d changed, and %d bytes are read", name, i, len(all))
			}
			all, err := read(file[:i])
			if afterBlock := name == "packed" && len(all) > 0 && len(all)%minBlock == 0 && bytes.HasPrefix(text, all); afterBlock {
				continue
			}
			if err == io.EOF && !bytes.Equal(all, text) {
				t.Fatalf("%s: cut at %d of %d, and %d bytes are read", name, i, len(file), len(all))
			}
		}
	}
}

// Write stops when its callback fails, and when the input is shorter than the given size.
func TestWriteFails(t *testing.T) {
	text := lines(3 * minBlock)
	stop := errors.New("stop")
	if err := Write(io.Discard, bytes.NewReader(text), int64(len(text)), func() error { return stop }); err != stop {
		t.Errorf("told to stop: %v", err)
	}
	if err := Write(io.Discard, bytes.NewReader(text), int64(len(text))+1, neverStop); err != io.ErrUnexpectedEOF {
		t.Errorf("a file that became shorter: %v", err)
	}
	if err := Write(io.Discard, bytes.NewReader(text), maxBlocks*maxBlock+1, neverStop); err == nil {
		t.Error("a text that no table holds is taken")
	}
}

func TestOpen(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.jsonl.gz")
	text := lines(1000)
	must(t, os.WriteFile(path, packed(t, text), 0o600))
	f, err := Open(path)
	must(t, err)
	defer f.Close()
	b := make([]byte, 10)
	if _, err := f.ReadAt(b, 500); err != nil || !bytes.Equal(b, text[500:510]) {
		t.Errorf("%q, %v", b, err)
	}
	if _, err := Open(path + ".none"); !errors.Is(err, os.ErrNotExist) {
		t.Error(err)
	}
}

// FuzzNew reads a file with arbitrary content.
func FuzzNew(f *testing.F) {
	f.Add(packed(f, lines(minBlock+10)), int64(minBlock))
	f.Add(packed(f, nil), int64(0))
	f.Add(zipped(f, lines(100)), int64(50))
	f.Add([]byte("{}\n"), int64(1))
	f.Fuzz(func(t *testing.T, file []byte, at int64) {
		got, err := New(bytes.NewReader(file), int64(len(file)))
		if err != nil || at < 0 {
			return
		}
		b := make([]byte, 100)
		if n, err := got.ReadAt(b, at); n < len(b) && err == nil {
			t.Errorf("%d bytes and no error", n)
		}
	})
}
