package server

import "testing"

func TestAutomaticConnections(t *testing.T) {
	for _, c := range []struct {
		files  int
		memory int64
		want   int
	}{{1024, 1 << 40, 512}, {20000, 1 << 40, 18976}, {1 << 20, 1 << 40, 65536}, {65536, 256 << 20, 1024}} {
		if got := automaticConnections(c.files, c.memory); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}
