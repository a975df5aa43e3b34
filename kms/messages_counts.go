package kms

import "time"

// CountedDays is for how many days the uses of a key are kept.
const CountedDays = 30

const dayMillis = 24 * 60 * 60 * 1000

// UseCount is how often one node used a key on one day, while it stayed unsealed. It only grows, so of two reports of one counter
// the higher is the later, and no use counts twice however often it is reported.
type UseCount struct {
	Day     int32  `cbor:"1,keyasint"` // see DayOf
	Counter uint32 `cbor:"2,keyasint"` // random
	Uses    int64  `cbor:"3,keyasint"`
}

// DayOf numbers the UTC day of a time in Unix milliseconds.
func DayOf(ms int64) int32 { return int32(ms / dayMillis) }

// Date returns the day as 2006-01-02.
func (c UseCount) Date() string { return Time(int64(c.Day) * dayMillis).Format(time.DateOnly) }

// DayUses is how often a key was used on a day.
type DayUses struct {
	Day  string `json:"day"`  // UTC, as 2006-01-02
	Uses int64  `json:"uses"` // successful cryptographic operations
}
