package cli

import (
	"strings"
	"testing"
)

func TestOnlyYesConfirms(t *testing.T) {
	for typed, want := range map[string]bool{"yes\n": true, " yes\r\n": true, "y\n": false, "\n": false, "": false} {
		var said strings.Builder
		a := &App{Streams: Streams{In: strings.NewReader(typed), Err: &said, Env: func(string) string { return "" }}}
		got, err := a.Confirm("Sure? ", "go on")
		if got != want || err != nil || !strings.HasPrefix(said.String(), "Sure? Type yes to go on: ") {
			t.Errorf("%q after %q: %v, %v", typed, &said, got, err)
		}
	}
}
