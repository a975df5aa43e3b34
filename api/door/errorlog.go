package door

import (
	"bytes"
	"log/slog"
	"regexp"
	"runtime/debug"
)

// errorLog receives the lines of http.Server.ErrorLog. It logs them as debug messages, because any client can cause
// most of them with a bad handshake. A panic is the node's own fault and is logged as an error.
type errorLog struct{ *slog.Logger }

// panicReport matches the line that net/http and package lean log after recovering from a panic.
var panicReport = regexp.MustCompile(`^(http2?: )?panic serving `)

func (l errorLog) Write(line []byte) (int, error) {
	if panicReport.Match(line) {
		// net/http's line includes the panic value, which may contain request data, so only the stack is logged. This
		// code runs on the goroutine that panicked.
		l.Error("panic on a connection", "stack", string(debug.Stack()))
	} else {
		l.Debug(string(bytes.TrimSuffix(line, []byte("\n"))))
	}
	return len(line), nil
}
