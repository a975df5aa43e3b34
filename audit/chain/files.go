package chain

import (
	"path/filepath"
	"strings"
	"time"
)

// rotatedTimeLayout is the layout of the UTC rotation time in the name of a rotated file.
const rotatedTimeLayout = "20060102T150405.000Z"

// RotatedName returns the new path of the file at path when it is rotated at t. For example, audit.jsonl becomes
// audit-20261126T205313.123Z.jsonl in the same directory.
func RotatedName(path string, t time.Time) string {
	ext := filepath.Ext(path)
	return strings.TrimSuffix(path, ext) + "-" + t.UTC().Format(rotatedTimeLayout) + ext
}

// Compressed is the suffix that is appended to the name of a gzip-compressed file.
const Compressed = ".gz"

// Rotated reports whether the file called name is a rotated version of the file at path, possibly compressed. If the
// name comes from RotatedName, the result ours is true and the result at is the rotation time. If the name comes from
// logrotate(8), only ok is true. logrotate adds a number or a date, either after the name or before its extension.
func Rotated(path, name string) (at time.Time, ours, ok bool) {
	name = strings.TrimSuffix(name, Compressed)
	base := filepath.Base(path)
	ext := filepath.Ext(base)
	if rest, found := strings.CutPrefix(name, strings.TrimSuffix(base, ext)); found {
		if rest, found = strings.CutSuffix(rest, ext); found {
			at, err := time.Parse("-"+rotatedTimeLayout, rest)
			// Parse also accepts a comma before the fraction.
			if err == nil && at.Format("-"+rotatedTimeLayout) == rest {
				return at, true, true
			}
			if isLogrotateSuffix(rest) {
				return time.Time{}, false, true
			}
		}
	}
	rest, found := strings.CutPrefix(name, base)
	return time.Time{}, false, found && isLogrotateSuffix(rest)
}

// isLogrotateSuffix reports whether s is a suffix that logrotate adds, such as .7, -20261126 or -2026-11-26.
func isLogrotateSuffix(s string) bool {
	return len(s) > 1 && (s[0] == '.' || s[0] == '-') && s[1] != '-' && strings.Trim(s[1:], "0123456789-") == ""
}
