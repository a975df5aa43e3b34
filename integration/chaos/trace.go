package chaos

import (
	"strings"
	"sync"
)

// Trace collects the output of many goroutines. Every run should have a Trace, because a rare failure may not be
// reproducible.
type Trace struct {
	mu   sync.Mutex
	text strings.Builder
}

func (t *Trace) Write(b []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.text.Write(b)
}

func (t *Trace) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.text.String()
}
