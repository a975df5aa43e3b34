package door

import (
	"bytes"
	"log/slog"
	"regexp"
	"runtime/debug"
)

// errorLog takes the lines of http.Server.ErrorLog. Anyone can cause most of them, with a bad handshake, so they are debug messages.
// A panic is the node's own fault.
type errorLog struct{ *slog.Logger }

// panicReport matches what net/http and the lean path write when they have recovered.
var panicReport = regexp.MustCompile(`^(http2?: )?panic serving `)

func (l errorLog) Write(line []byte) (int, error) {
	if panicReport.Match(line) {
		// net/http's line has the panic value, which may hold anything of the request. It is written by the goroutine that panicked.
		l.Error("panic on a connection", "stack", string(debug.Stack()))
	} else {
		l.Debug(string(bytes.TrimSuffix(line, []byte("\n"))))
	}
	return len(line), nil
}
