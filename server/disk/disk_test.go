package disk

import (
	"math"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-kms/lockstep/audit"
)

const (
	day = 24 * time.Hour
	gb  = 1e9
)

var never = math.Inf(1)

// The time until a disk is full follows from the amount written per day.
func TestRemaining(t *testing.T) {
	for _, c := range []struct {
		name           string
		others, trails float64 // GB per day
		free           float64 // GB
		trail          Trail
		has            float64 // GB in the trail's files
		oldest         time.Duration
		want           float64 // days
	}{
		{"nothing is written", 0, 0, 100, Trail{}, 0, 0, never},
		{"it empties", -5, 1, 100, Trail{}, 0, 0, never},
		{"others", 5, 0, 100, Trail{}, 0, 0, 20},
		{"records", 0, 10, 100, Trail{}, 50, 0, 10},
		{"both", 10, 10, 100, Trail{}, 50, 0, 5},
		{"records up to a size that fits", 0, 10, 100, Trail{RetainSize: 120 * gb}, 50, 0, never},
		{"records up to a size that does not fit", 0, 10, 100, Trail{RetainSize: 200 * gb}, 50, 0, 10},
		{"as many as are kept, and others", 2, 0, 100, Trail{RetainSize: 50 * gb}, 50, 0, 50},
		{"up to a size that fits, and then others", 2, 10, 100, Trail{RetainSize: 90 * gb}, 50, 0, 30},
		{"records that are old soon", 0, 10, 100, Trail{Retain: 30 * day}, 50, 25 * day, never},
		{"records that are old too late", 0, 10, 100, Trail{Retain: 30 * day}, 50, 5 * day, 10},
	} {
		var all []sample
		for i := range maxSamples {
			back := time.Duration(maxSamples-1-i) * sampleInterval
			days := back.Hours() / 24
			at := time.Unix(1_800_000_000, 0).Add(-back)
			free := (c.free + days*(c.others+c.trails)) * gb
			s := sample{at: at, free: free, others: -free}
			files := int64((c.has - days*c.trails) * gb)
			s.add(c.trail, audit.Use{Files: files, Settled: files, Oldest: at.Add(-c.oldest)}, at)
			if all = append(all, s); len(all) < minSamples && !math.IsNaN(estimateFrom(all).recent) {
				t.Errorf("%s: it is told after %d samples", c.name, len(all))
			}
		}
		if got := estimateFrom(all).recent / day.Seconds(); got != c.want && !(math.Abs(got-c.want) < c.want/100) {
			t.Errorf("%s: %.1f days, want %.1f", c.name, got, c.want)
		}
	}
}

// Files that await compression count with their expected compressed size, so a rotation does not change the total.
func TestUseOfFiles(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.jsonl")
	for name, size := range map[string]int{"audit.jsonl": 1000, "audit-20260101T000000.000Z.jsonl": 5000, "audit-20250101T000000.000Z.jsonl.gz": 700, "audit.jsonl.1": 300, "other": 9000} {
		if err := os.WriteFile(filepath.Join(filepath.Dir(path), name), []byte(strings.Repeat("x", size)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Mkdir(path+".index", 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(path+".index", "1.idx"), make([]byte, 50), 0o600); err != nil {
		t.Fatal(err)
	}
	oldest := time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC)
	for compress, want := range map[bool]audit.Use{true: {Files: 7000, Index: 50, Settled: 1600, Oldest: oldest}, false: {Files: 7000, Index: 50, Settled: 7000, Oldest: oldest}} {
		if got, err := audit.UseOf(path, compress); err != nil || got != want {
			t.Errorf("compressed %v: %+v, %v, want %+v", compress, got, err, want)
		}
	}
}

// A missing directory is not reported, and no growth rate is reported until one has been measured.
func TestDisks(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		d := New([]Directory{{"data", dir}, {"gone", filepath.Join(dir, "gone")}}, []Trail{{Path: filepath.Join(dir, "audit.jsonl")}})
		go d.Run(t.Context())
		all := d.Now()
		if len(all) != 1 || all[0].Directory != "data" || all[0].Size == 0 || all[0].Free > all[0].Size || !math.IsNaN(all[0].Left) {
			t.Errorf("%+v", all)
		}
	})
}

func TestProbeResumesAfterARemount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var reads atomic.Int64
		l := &Probe[int]{Read: func() (int, error) {
			if reads.Add(1) == 1 {
				<-t.Context().Done() // Mounting the share again does not end this call.
			}
			return 7, nil
		}}
		for range 2 {
			if v := l.Now(); v != nil {
				t.Errorf("got %d from a hung file system, want no value", *v)
			}
		}

		<-time.After(time.Minute)
		if v := l.Now(); v == nil || *v != 7 {
			t.Errorf("got %v after the remount, want 7", v)
		}
	})
}

// TestSustainedGrowth checks the estimate at every sample of a week, on a disk with 100 GB free.
func TestSustainedGrowth(t *testing.T) {
	steady := func(time.Duration) bool { return true }
	for name, c := range map[string]struct {
		trail  Trail
		rate   float64 // GB per day while it grows
		grows  func(time.Duration) bool
		notice bool
	}{
		"steady":       {Trail{}, 4, steady, true},
		"slow":         {Trail{}, 2, steady, false},
		"office hours": {Trail{}, 15, func(d time.Duration) bool { return d%day < day/3 && d < 5*day }, true},
		"burst":        {Trail{}, 500, func(d time.Duration) bool { return d/time.Hour == 3 }, false},
		"size limit":   {Trail{RetainSize: 50 * gb}, 4, steady, false},
		"age limit":    {Trail{Retain: 10 * day}, 4, steady, false},
		"both limits":  {Trail{Retain: 10 * day, RetainSize: 500 * gb}, 4, steady, false},
	} {
		var all []sample
		used, notice := 1.0, false
		for d := time.Duration(0); len(all) < weekSamples; d += sampleInterval {
			if c.grows(d) {
				used += c.rate * gb * sampleInterval.Seconds() / day.Seconds()
			}
			s := sample{at: time.Unix(0, 0).Add(d), free: 100*gb - used, others: used}
			s.add(c.trail, audit.Use{Files: int64(used), Settled: int64(used)}, s.at)
			all = append(all, s)
			if notice = estimateFrom(all).sustained < 30*day.Seconds(); notice && !c.notice {
				t.Fatalf("%s: a false alarm after %s", name, d)
			}
		}
		if notice != c.notice {
			t.Errorf("%s: no notice", name)
		}
	}
}
