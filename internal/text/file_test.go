//go:build unix

package text

import (
	"fmt"
	"os"
	"testing"
)

func TestReadFile(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	fmt.Fprint(w, "four")
	w.Close()

	if got, err := ReadFile(fmt.Sprint("/dev/fd/", r.Fd()), 4); string(got) != "four" || err != nil {
		t.Errorf("a pipe at the limit: got %q and error %v, want %q", got, err, "four")
	}

	const want = "/dev/zero is larger than 4 bytes"
	if _, err := ReadFile("/dev/zero", 4); err == nil || err.Error() != want {
		t.Errorf("an endless file: got error %v, want %q", err, want)
	}
}
