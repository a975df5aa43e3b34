package kms

import (
	"strconv"
	"strings"
	"time"
)

// ParseDuration is like time.ParseDuration, and also accepts a whole number of days up to 65,535, such as "90d".
func ParseDuration(text string) (time.Duration, error) {
	number, inDays := strings.CutSuffix(text, "d")
	if !inDays {
		return time.ParseDuration(text)
	}
	days, err := strconv.ParseUint(number, 10, 16)
	return time.Duration(days) * 24 * time.Hour, err
}
