package setupcmd

import "testing"

func FuzzRetainSize(f *testing.F) {
	for _, seed := range []string{"20GiB", "1.5 tb", "9223372036854775807", "20"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, s string) {
		if n, err := parseRetainSize(s); err == nil && n < minRetainSize {
			t.Errorf("%q is %d bytes, which a node refuses", s, n)
		}
	})
}
