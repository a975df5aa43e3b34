package awskms

import (
	"errors"
	"math"
	"strconv"
	"time"
)

// epoch is a time in Unix milliseconds, where 0 means unset. In JSON it is a number of seconds with up to three
// decimals, as AWS JSON 1.1 requires.
type epoch int64

func epochOf(t time.Time) epoch {
	if t.IsZero() {
		return 0
	}
	return epoch(t.UnixMilli())
}

func optionalEpoch(t *time.Time) epoch {
	if t == nil {
		return 0
	}
	return epochOf(*t)
}

// time converts e to a time, or returns nil if e is unset.
func (e epoch) time() *time.Time {
	if e == 0 {
		return nil
	}
	t := time.UnixMilli(int64(e)).UTC()
	return &t
}

// MarshalJSON encodes e as a number of seconds.
func (e epoch) MarshalJSON() ([]byte, error) {
	return strconv.AppendFloat(nil, float64(e)/1000, 'f', -1, 64), nil
}

// UnmarshalJSON decodes a number of seconds. It rejects values beyond the year 9999.
func (e *epoch) UnmarshalJSON(raw []byte) error {
	if string(raw) == "null" {
		return nil
	}
	seconds, err := strconv.ParseFloat(string(raw), 64)
	if err != nil || !(math.Abs(seconds) <= 253402300799) { // end of the year 9999
		return errors.New("no number of seconds")
	}
	*e = epoch(math.Round(seconds * 1000))
	return nil
}
