package consensus

import (
	"testing"
	"time"
)

func TestIdleLinkEarnsNoRate(t *testing.T) {
	link := newThrottle()
	link.answered = time.Now()
	link.adjust(time.Millisecond, 0, false)
	if link.rate > maxInitialRate {
		t.Errorf("the rate rose to %.0f although nothing was sent", link.rate)
	}
}
