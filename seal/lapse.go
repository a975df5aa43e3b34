package seal

import (
	"slices"
	"time"
)

// lapseMemory is how long expired shares are reported. A later submission belongs to another occasion.
const lapseMemory = 24 * time.Hour

// lapse remembers which shares expired before there were enough, so that their holders can be asked again.
type lapse struct {
	numbers []byte // not secret
	at      time.Time
}

func (l *lapse) add(numbers []byte) {
	if l.count() == 0 {
		l.numbers = nil
	}
	l.numbers, l.at = append(l.numbers, numbers...), time.Now()
}

// renew notes that a share was submitted again.
func (l *lapse) renew(number byte) {
	l.numbers = slices.DeleteFunc(l.numbers, func(other byte) bool { return other == number })
}

func (l *lapse) count() int {
	if time.Since(l.at) > lapseMemory {
		return 0
	}
	return len(l.numbers)
}
