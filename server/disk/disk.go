// Package disk reports the free space on the file systems that a node writes to, and estimates when they will be full.
//
// The growth rate is measured over the last six hours, and an estimate needs at least half an hour of samples. Audit
// files count with their compressed size, and only up to their retention limits. Otherwise every disk would appear to
// be filling up until the next rotation. Likewise, a disk whose oldest files are about to be removed would appear to be
// nearly full.
//
// A second estimate, for notice weeks ahead, uses the median growth of up to a week.
//
// A hung file system is left out of the report, and callers do not wait for it.
package disk

import (
	"cmp"
	"context"
	"errors"
	"math"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/internal/platform"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/server/metrics"
	"github.com/lockstep-kms/lockstep/storage"
)

const (
	sampleInterval = 5 * time.Minute
	weekSamples    = 7*288 + 1
	maxSamples     = 73 // six hours of samples
	minSamples     = 7  // half an hour of samples

	maxEstimateSeconds = 100 * 365 * 86400 // Estimates above this many seconds are noise and count as infinite.
)

// Directory is a directory to which the node writes.
type Directory struct{ Name, Path string }

// Trail is a file of audit records together with its rotated files.
type Trail struct {
	Path, Node string
	Compress   bool
	Retain     time.Duration // 0 means no age limit
	RetainSize int64         // 0 means no size limit
}

// Disks monitors the file systems of a set of directories.
type Disks struct {
	trails []Trail
	probes []*Probe[space]

	mu sync.Mutex
	// secondsLeft maps a device to the seconds until it is full. A missing device has no estimate. Guarded by mu.
	secondsLeft map[uint64]estimate
}

type estimate struct{ recent, sustained float64 }

type space struct {
	metrics.Disk
	device uint64
}

// New returns a monitor for the file systems of the directories. Each trail must be on one of those file systems.
func New(directories []Directory, trails []Trail) *Disks {
	d := &Disks{trails: trails}
	for _, one := range directories {
		d.probes = append(d.probes, &Probe[space]{Read: func() (space, error) {
			free, size, err := storage.Space(one.Path)
			device, more := deviceOf(one.Path)
			disk := metrics.Disk{Directory: one.Name, Free: free, Size: size, Left: math.NaN(),
				SustainedLeft: math.NaN()}
			disk.FreeInodes, disk.Inodes = platform.Inodes(one.Path)
			return space{disk, device}, errors.Join(err, more)
		}})
	}
	return d
}

func deviceOf(path string) (uint64, error) {
	f, err := platform.StatFile(path)
	return f.Device, err
}

// Now returns the current state of every directory that can be measured.
func (d *Disks) Now() (all []metrics.Disk) {
	for _, l := range d.probes {
		if s := l.Now(); s != nil {
			now := s.Disk
			d.mu.Lock()
			if left, known := d.secondsLeft[s.device]; known {
				now.Left, now.SustainedLeft = left.recent, left.sustained
			}
			d.mu.Unlock()
			all = append(all, now)
		}
	}
	return all
}

// Run samples the file systems and updates the estimates until ctx ends. It may return later if a file system hangs.
func (d *Disks) Run(ctx context.Context) {
	filling := map[uint64][]sample{}
	tick := time.NewTicker(sampleInterval)
	defer tick.Stop()
	for {
		left := map[uint64]estimate{}
		for device, s := range d.sample(time.Now()) {
			samples := append(filling[device], s)
			filling[device] = samples[max(0, len(samples)-weekSamples):]
			left[device] = estimateFrom(filling[device])
		}
		d.mu.Lock()
		d.secondsLeft = left
		d.mu.Unlock()
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// sample is the usage of a file system at one moment, in bytes. The trails are the node's audit files.
type sample struct {
	at     time.Time
	free   float64 // free space, including the space that compression will free
	others float64 // space used by everything but the trails, plus a constant offset
	trails float64 // space used by the trails once they are compressed

	limits []limit // one for each trail
}

// limit says how much further a trail can grow. A field is +Inf if its retention setting is off.
type limit struct {
	bytes   float64 // left under the size limit
	seconds float64 // until the oldest file is removed
}

// sample measures all file systems, keyed by device. It leaves out a file system that cannot be read completely.
func (d *Disks) sample(now time.Time) map[uint64]sample {
	all := map[uint64]sample{}
	for _, l := range d.probes {
		if s := l.Now(); s != nil {
			all[s.device] = sample{at: now, free: float64(s.Free), others: -float64(s.Free)}
		}
	}
	for _, t := range d.trails {
		device, err := deviceOf(filepath.Dir(t.Path))
		s, known := all[device]
		if err != nil || !known {
			continue
		}
		use, err := audit.UseOf(audit.PathInUse(t.Path, t.Node), t.Compress)
		if err != nil {
			delete(all, device)
			continue
		}
		s.add(t, use, now)
		all[device] = s
	}
	return all
}

func (s *sample) add(t Trail, use audit.Use, now time.Time) {
	settled := float64(use.Settled + use.Index)
	s.free += float64(use.Files - use.Settled)
	s.others -= float64(use.Files + use.Index)
	s.trails += settled
	l := limit{math.Inf(1), math.Inf(1)}
	if t.RetainSize > 0 { // The index grows and shrinks in proportion to the files.
		l.bytes = max(0, float64(t.RetainSize-use.Settled)) * max(1, settled) / max(1, float64(use.Settled))
	}
	if t.Retain > 0 {
		l.seconds = max(0, t.Retain-now.Sub(cmp.Or(use.Oldest, now))).Seconds()
	}
	s.limits = append(s.limits, l)
}

func estimateFrom(all []sample) estimate {
	if len(all) < maxSamples {
		return estimate{secondsUntilFull(all, slope), math.NaN()}
	}
	return estimate{secondsUntilFull(all[len(all)-maxSamples:], slope), secondsUntilFull(all, medianSlope)}
}

// secondsUntilFull estimates the time until the file system is full. It returns +Inf if that never happens, and NaN if
// there are too few samples.
func secondsUntilFull(all []sample, rate func([]sample, func(sample) float64) float64) float64 {
	if len(all) < minSamples {
		return math.NaN()
	}
	last := all[len(all)-1]
	others := rate(all, func(s sample) float64 { return s.others })
	trails := rate(all, func(s sample) float64 { return s.trails })
	bound := 0.0
	for _, l := range last.limits {
		if trails > 0 {
			bound += min(l.bytes, trails*l.seconds/float64(len(last.limits)))
		}
	}
	if others+trails <= 0 {
		return math.Inf(1)
	}
	seconds := last.free / (others + trails)
	if trails*seconds > bound { // The trails reach their limits before the disk is full.
		if others <= 0 {
			return math.Inf(1)
		}
		seconds = (last.free - bound) / others
	}
	if seconds > maxEstimateSeconds {
		return math.Inf(1)
	}
	return seconds
}

// medianSlope returns the median growth per second of seven equal periods. After a week these are days, so neither a
// burst nor a quiet night or weekend changes the result.
func medianSlope(all []sample, of func(sample) float64) float64 {
	rates := make([]float64, 7)
	for i := range rates {
		from, to := all[i*(len(all)-1)/len(rates)], all[(i+1)*(len(all)-1)/len(rates)]
		rates[i] = (of(to) - of(from)) / to.at.Sub(from.at).Seconds()
	}
	slices.Sort(rates)
	return rates[len(rates)/2]
}

// slope returns the least-squares slope of the samples, per second.
func slope(all []sample, of func(sample) float64) float64 {
	var meanX, meanY, xy, xx float64
	x := func(s sample) float64 { return s.at.Sub(all[0].at).Seconds() }
	for _, s := range all {
		meanX += x(s) / float64(len(all))
		meanY += of(s) / float64(len(all))
	}
	for _, s := range all {
		xy += (x(s) - meanX) * (of(s) - meanY)
		xx += (x(s) - meanX) * (x(s) - meanX)
	}
	if xx == 0 {
		return 0
	}
	return xy / xx
}
