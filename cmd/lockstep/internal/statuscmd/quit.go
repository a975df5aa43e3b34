package statuscmd

import (
	"context"
	"io"
	"os"
	"strings"

	"golang.org/x/term"
)

// interrupt is the byte that Ctrl-C produces on a terminal in raw mode.
const interrupt = '\x03'

// untilQuitKey returns a context that ends when the user presses q. The terminal stays in raw mode until the caller
// calls the returned function.
func (c *commands) untilQuitKey(ctx context.Context) (until context.Context, restore func()) {
	in, ok := c.In.(*os.File)
	if !ok || c.Width() == 0 || !term.IsTerminal(int(in.Fd())) {
		return ctx, func() {}
	}
	before, err := term.MakeRaw(int(in.Fd()))
	if err != nil {
		return ctx, func() {} // The user can still quit with Ctrl-C.
	}
	until, cancel := context.WithCancel(ctx)
	go func() { // This goroutine may run until the program exits. Nothing else reads keys.
		defer cancel()
		waitForKey(in)
	}()
	return until, func() {
		cancel()
		_ = term.Restore(int(in.Fd()), before)
	}
}

// waitForKey returns when q or Ctrl-C is typed, or when the input ends.
func waitForKey(keys io.Reader) {
	var b [1]byte
	for {
		if _, err := keys.Read(b[:]); err != nil || strings.ContainsRune("qQ"+string(interrupt), rune(b[0])) {
			return
		}
	}
}
