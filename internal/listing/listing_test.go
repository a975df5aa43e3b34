package listing

import (
	"fmt"
	"io"
	"testing"
)

func TestPages(t *testing.T) {
	type page struct{ NextMarker string }
	following := map[string]*page{"": {"a"}, "a": {}, "b": {"missing"}}
	for marker, want := range map[string]string{"": "&{a} <nil>;&{} <nil>;", "b": "&{missing} <nil>;<nil> EOF;"} {
		call := func() (*page, error) {
			if following[marker] == nil {
				return nil, io.EOF
			}
			return following[marker], nil
		}
		got := ""
		for p, err := range Pages(&marker, func(p *page) string { return p.NextMarker }, call) {
			got += fmt.Sprintf("%v %v;", p, err)
		}
		if got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
