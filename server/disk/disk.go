// Package disk says how much room there is where a node writes, and when it will be full at the present pace.
//
// The pace is that of the last six hours, or of the time since the start once that is half an hour. Audit files count with their compressed
// size, and for no more than their retention keeps. Otherwise every disk would seem to fill until the next rotation, and one on which the
// oldest files are about to be removed would seem to be full soon.
//
// Of a file system that hangs nothing is known, and nobody who asks has to wait for it.
package disk

import (
	"context"
	"errors"
	"math"
	"path/filepath"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/internal/platform"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/server/metrics"
	"github.com/lockstep-kms/lockstep/storage"
)

const (
	every  = 5 * time.Minute
	most   = 73 // samples: six hours
	fewest = 7  // half an hour

	forever = 100 * 365 * 86400 // seconds; so little is written by chance
)

// Directory is one to which the node writes.
type Directory struct{ Name, Path string }

// Trail is a file of audit records, with those that it was rotated to.
type Trail struct {
	Path       string
	Compress   bool
	Retain     time.Duration // 0: for ever
	RetainSize int64         // 0: any number
}

// Disks are the file systems of some directories.
type Disks struct {
	trails []Trail
	looks  []*Look[space]

	mu   sync.Mutex
	left map[uint64]float64 // guarded by mu: seconds, by device; what is not in it is not known
}

type space struct {
	metrics.Disk
	device uint64
}

// New returns the file systems of the directories, and of the trails, which are in some of these.
func New(directories []Directory, trails []Trail) *Disks {
	d := &Disks{trails: trails}
	for _, one := range directories {
		d.looks = append(d.looks, &Look[space]{Read: func() (space, error) {
			free, size, err := storage.Space(one.Path)
			device, more := deviceOf(one.Path)
			return space{metrics.Disk{Directory: one.Name, Free: free, Size: size, Left: math.NaN()}, device}, errors.Join(err, more)
		}})
	}
	return d
}

func deviceOf(path string) (uint64, error) {
	f, err := platform.Look(path)
	return f.Device, err
}

// Now returns the current state of every directory that can be measured.
func (d *Disks) Now() (all []metrics.Disk) {
	for _, l := range d.looks {
		if s := l.Now(); s != nil {
			now := s.Disk
			d.mu.Lock()
			if left, known := d.left[s.device]; known {
				now.Left = left
			}
			d.mu.Unlock()
			all = append(all, now)
		}
	}
	return all
}

// Run finds out the pace until ctx ends, or longer when a file system hangs.
func (d *Disks) Run(ctx context.Context) {
	filling := map[uint64][]sample{}
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		left := map[uint64]float64{}
		for device, s := range d.sample(time.Now()) {
			samples := append(filling[device], s)
			filling[device] = samples[max(0, len(samples)-most):]
			left[device] = remaining(filling[device])
		}
		d.mu.Lock()
		d.left = left
		d.mu.Unlock()
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// sample is how full a file system is at a moment, in bytes.
type sample struct {
	at     time.Time
	free   float64 // with what compression will free
	others float64 // what all but the trails take, up to a constant
	trails float64 // what the trails take, once compressed

	sizes []float64       // by how much more each trail may grow, as far as its size is bounded
	ages  []time.Duration // in how much time the first file of each is removed, as far as its age is bounded
	open  int             // trails that grow for ever
}

// sample looks at all file systems, by device. Those of which something cannot be read are left out.
func (d *Disks) sample(now time.Time) map[uint64]sample {
	all := map[uint64]sample{}
	for _, l := range d.looks {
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
		use, err := audit.UseOf(t.Path, t.Compress)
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
	switch {
	case t.RetainSize > 0 && use.Settled > 0: // the index grows and shrinks with the files
		s.sizes = append(s.sizes, max(0, float64(t.RetainSize-use.Settled))*settled/float64(use.Settled))
	case t.Retain > 0 && !use.Oldest.IsZero():
		s.ages = append(s.ages, max(0, t.Retain-now.Sub(use.Oldest)))
	default:
		s.open++
	}
}

// remaining returns for how many seconds there is room: +Inf when it does not end, NaN when that cannot be told yet.
func remaining(all []sample) float64 {
	if len(all) < fewest {
		return math.NaN()
	}
	last := all[len(all)-1]
	others := slope(all, func(s sample) float64 { return s.others })
	trails := slope(all, func(s sample) float64 { return s.trails })
	bound := math.Inf(1)
	if last.open == 0 {
		bound = 0
		for _, more := range last.sizes {
			bound += more
		}
		for _, more := range last.ages {
			bound += max(0, trails) * more.Seconds() / float64(len(last.ages)+len(last.sizes))
		}
	}
	if others+trails <= 0 {
		return math.Inf(1)
	}
	seconds := last.free / (others + trails)
	if trails*seconds > bound { // the trails stop growing before
		if others <= 0 {
			return math.Inf(1)
		}
		seconds = (last.free - bound) / others
	}
	if seconds > forever {
		return math.Inf(1)
	}
	return seconds
}

// slope is that of the straight line which is nearest to the samples, a second.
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
