package kms

import "time"

// CountedDays is the number of days for which a key's use counts are kept.
const CountedDays = 30

const dayMillis = 24 * 60 * 60 * 1000

// UseCount counts the uses of a key by one node on one day. The node starts a new counter each time it is unsealed. A
// counter only grows, so two reports of the same counter are merged by keeping the higher value. A repeated report
// therefore never counts a use twice.
type UseCount struct {
	Day     int32  `cbor:"1,keyasint"` // day number, as returned by DayOf
	Counter uint32 `cbor:"2,keyasint"` // random id of the counter
	Uses    int64  `cbor:"3,keyasint"`
}

// DayOf returns the number of the UTC day that contains ms, a time in Unix milliseconds.
func DayOf(ms int64) int32 { return int32(ms / dayMillis) }

// Date returns the day in the format 2006-01-02.
func (c UseCount) Date() string { return Time(int64(c.Day) * dayMillis).Format(time.DateOnly) }

// DayUses is the number of times that a key was used on one day.
type DayUses struct {
	Day  string `json:"day"`  // the date in UTC, as YYYY-MM-DD
	Uses int64  `json:"uses"` // the number of successful cryptographic operations
}
