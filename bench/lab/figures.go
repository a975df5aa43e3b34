package lab

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"time"
)

// Summary describes a set of durations.
type Summary struct {
	N             int
	P50, P99, Max time.Duration
}

// Summarize returns the summary of all. It sorts all in place.
func Summarize(all []time.Duration) Summary {
	if len(all) == 0 {
		return Summary{}
	}
	slices.Sort(all)
	return Summary{len(all), percentile(all, 50), percentile(all, 99), all[len(all)-1]}
}

// String formats the summary in milliseconds.
func (s Summary) String() string {
	return fmt.Sprintf("p50 %7.2f ms  p99 %7.2f ms  max %7.2f ms  (%d)", milliseconds(s.P50), milliseconds(s.P99), milliseconds(s.Max), s.N)
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// percentile returns the p-th percentile of a sorted slice, by the nearest-rank method.
func percentile(ascending []time.Duration, p int) time.Duration {
	return ascending[max(0, (len(ascending)*p+99)/100-1)]
}

// Median returns the median of values, which must not be empty. For an even count it returns the mean of the two middle
// values.
func Median(values []float64) float64 {
	s := slices.Sorted(slices.Values(values))
	return (s[(len(s)-1)/2] + s[len(s)/2]) / 2
}

// Environment describes the Go version and the machine on which the benchmark runs.
func Environment() string {
	return fmt.Sprintf("%s, %d CPUs (%s), %s/%s", runtime.Version(), runtime.NumCPU(), cpuModel(), runtime.GOOS,
		runtime.GOARCH)
}

// MeasureFsync measures the write latency of the disk that holds dir. It rewrites one page of a file and calls
// fdatasync(2), n times. bbolt, which stores the Raft log, makes two such calls for each transaction.
func MeasureFsync(dir string, n int) (_ Summary, err error) {
	f, err := os.CreateTemp(dir, "fsync-*")
	if err != nil {
		return Summary{}, err
	}
	defer func() { err = errors.Join(err, f.Close(), os.Remove(f.Name())) }()
	const pages = 64
	if _, err := f.Write(make([]byte, pages<<12)); err != nil {
		return Summary{}, err
	}
	page := make([]byte, 1<<12)
	all := make([]time.Duration, n)
	for i := range all {
		page[0] = byte(i)
		start := time.Now()
		if _, err := f.WriteAt(page, int64(i%pages)<<12); err != nil {
			return Summary{}, err
		}
		if err := syncData(f); err != nil {
			return Summary{}, err
		}
		all[i] = time.Since(start)
	}
	return Summarize(all), nil
}
