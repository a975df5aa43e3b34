package awskms

import (
	"errors"
	"math"
	"strconv"
	"time"
)

// unixMillis is a time in Unix milliseconds, where 0 means unset. In JSON it is a number of seconds with up to three
// decimals, as AWS JSON 1.1 requires.
type unixMillis int64

func toUnixMillis(t time.Time) unixMillis {
	if t.IsZero() {
		return 0
	}
	return unixMillis(t.UnixMilli())
}

func optionalUnixMillis(t *time.Time) unixMillis {
	if t == nil {
		return 0
	}
	return toUnixMillis(*t)
}

// time converts e to a time, or returns nil if e is unset.
func (e unixMillis) time() *time.Time {
	if e == 0 {
		return nil
	}
	t := time.UnixMilli(int64(e)).UTC()
	return &t
}

// MarshalJSON encodes e as a number of seconds.
func (e unixMillis) MarshalJSON() ([]byte, error) {
	return strconv.AppendFloat(nil, float64(e)/1000, 'f', -1, 64), nil
}

// UnmarshalJSON decodes a number of seconds. It rejects values beyond the year 9999.
func (e *unixMillis) UnmarshalJSON(raw []byte) error {
	if string(raw) == "null" {
		return nil
	}
	seconds, err := strconv.ParseFloat(string(raw), 64)
	if err != nil || !(math.Abs(seconds) <= 253402300799) { // end of the year 9999
		return errors.New("not a number of seconds")
	}
	*e = unixMillis(math.Round(seconds * 1000))
	return nil
}
