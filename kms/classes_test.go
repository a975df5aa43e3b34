package kms

import "testing"

// Only errors that go away with time may ask the caller to retry. A size or count limit would reject the same request
// again.
func TestLimitsAreNotRates(t *testing.T) {
	for code, want := range map[Code]Class{CodeLimitExceeded: ClassInvalid, CodeThrottled: ClassThrottled} {
		if got := code.Class(); got != want {
			t.Errorf("%s is of class %d, want %d", code, got, want)
		}
	}
}
