package kms

import (
	"testing"
	"time"
)

func TestParseDuration(t *testing.T) {
	const day = 24 * time.Hour
	for text, want := range map[string]time.Duration{"0": 0, "0d": 0, "90d": 90 * day, "65535d": 65535 * day,
		"1h30m": 90 * time.Minute, "-1s": -time.Second} {
		got, err := ParseDuration(text)
		if err != nil || got != want {
			t.Errorf("%q: got %v, %v, want %v", text, got, err, want)
		}
	}
	for _, text := range []string{"", "d", "90", "65536d", "-1d", "+1d", "1.5d", "1d2h", "2h1d", "1D", " 1d"} {
		got, err := ParseDuration(text)
		if err == nil {
			t.Errorf("%q: got %v, want an error", text, got)
		}
	}
}
