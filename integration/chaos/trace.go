package chaos

import (
	"strings"
	"sync"
)

// Trace keeps what many goroutines write. Every run should have one: a rare failure may not happen again.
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
