package tick

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestWaitsEndTogether(t *testing.T) {
	for begin, end := range map[time.Duration]time.Duration{0: 1000, 1: 1000, 900: 1000, 999: 2000, 1000: 2000} {
		synctest.Test(t, func(t *testing.T) {
			midnight := time.Now()
			time.Sleep(begin * time.Millisecond)
			if !Wait(t.Context(), time.Second) || time.Since(midnight) != end*time.Millisecond {
				t.Errorf("begun after %d ms, it ends after %v", begin, time.Since(midnight))
			}
		})
	}
}
