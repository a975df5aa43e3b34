package metrics

import (
	"cmp"
	"container/heap"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// keyUses counts the uses of keys. A limited number of keys are shown, each in its own series, and all other keys share
// one series.
//
// A counter must never decrease, so counts never move between series. Each use is counted in the series that its key
// has at that moment. When a key gets its own series, the series starts at 0. When the key loses it, the series ends,
// and the uses since the last scrape are lost. Apart from that, increases are correct, and so is their sum over all
// series. Absolute values mean little, as with any counter that a restart resets.
//
// The set of shown keys changes rarely, because every change starts a new series in Prometheus. While there is room, a
// key is shown at its first use. After that, one in sampleRate uses is recorded in a space-saving sketch (Metwally et
// al., 2005). Once per rebalanceInterval, a shown key is replaced if another key was certainly used more than twice as
// often. At most a tenth of the shown keys are replaced at a time.
//
// Counting a use takes one lookup in an immutable map and one atomic addition. Samples take the sketch's lock only if
// it is free, because a lost sample changes no count.
type keyUses struct {
	limit int // maximum number of keys that get their own series; immutable
	now   func() time.Time

	ownSeries atomic.Pointer[map[string]*atomic.Uint64] // counters by key id; the map is replaced as a whole, under mu
	others    atomic.Uint64

	mu            sync.Mutex
	sketch        sketch    // guarded by mu
	lastRebalance time.Time // when rebalance last chose the keys that get their own series; guarded by mu
}

const (
	sampleRate        = 16 // one in this many uses is recorded in the sketch
	rebalanceInterval = 10 * time.Minute
	// minSamples is how many sampled uses a key needs before it can take over another key's series. It keeps chance
	// from causing replacements when all keys are used equally.
	minSamples = 8
)

var (
	descKeyUses = prometheus.NewDesc("lockstep_key_uses_total",
		"Number of times that a key was used in successful cryptographic operations. The most used keys "+
			"have their own series; all other keys share key_id \"other\".", []string{"key_id"}, nil)
	descPendingUse = prometheus.NewDesc("lockstep_key_pending_deletion_last_request_timestamp_seconds",
		"Time of the last request that was refused because the key is pending deletion. Exported only for "+
			"the most recently requested keys.", []string{"key_id"}, nil)
)

func newKeyUses(limit int, now func() time.Time) *keyUses {
	u := &keyUses{limit: limit, now: now, sketch: newSketch(4 * limit), lastRebalance: now()}
	u.ownSeries.Store(&map[string]*atomic.Uint64{})
	return u
}

// add counts one use.
func (u *keyUses) add(key string) {
	shown := *u.ownSeries.Load()
	count := shown[key]
	switch {
	case count != nil:
		count.Add(1)
	case len(shown) < u.limit:
		u.show(key).Add(1)
	default:
		u.others.Add(1)
	}
	if rand.Uint32()%sampleRate == 0 && u.limit > 0 && u.mu.TryLock() {
		u.sketch.note(key)
		u.mu.Unlock()
	}
}

// show gives a key its own series if there is room, and returns the counter to use for the key.
func (u *keyUses) show(key string) *atomic.Uint64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	old := *u.ownSeries.Load()
	if count := old[key]; count != nil {
		return count
	}
	if len(old) >= u.limit {
		return &u.others
	}
	shown := maps.Clone(old)
	shown[key] = new(atomic.Uint64)
	u.ownSeries.Store(&shown)
	return shown[key]
}

// rebalance takes the series away from rarely used keys and gives them to keys that are used much more. It does nothing
// until rebalanceInterval has passed since the last time.
func (u *keyUses) rebalance() {
	u.mu.Lock()
	defer u.mu.Unlock()
	now := u.now()
	if now.Sub(u.lastRebalance) < rebalanceInterval || u.limit == 0 {
		return
	}
	u.lastRebalance = now
	shown := maps.Clone(*u.ownSeries.Load())
	least := slices.SortedFunc(maps.Keys(shown), func(a, b string) int {
		return cmp.Or(cmp.Compare(u.sketch.upperBound(a), u.sketch.upperBound(b)), cmp.Compare(a, b))
	})
	for i, key := range u.sketch.top(max(1, u.limit/10), shown) {
		if n := u.sketch.lowerBound(key); i >= len(least) || n < minSamples || n <= 2*u.sketch.upperBound(least[i]) {
			break
		}
		delete(shown, least[i])
		shown[key] = new(atomic.Uint64)
	}
	u.ownSeries.Store(&shown)
	u.sketch.decay()
}

// Describe implements prometheus.Collector.
func (u *keyUses) Describe(to chan<- *prometheus.Desc) { to <- descKeyUses }

// Collect implements prometheus.Collector.
func (u *keyUses) Collect(to chan<- prometheus.Metric) {
	u.rebalance()
	for key, count := range *u.ownSeries.Load() {
		to <- prometheus.MustNewConstMetric(descKeyUses, prometheus.CounterValue, float64(count.Load()), key)
	}
	to <- prometheus.MustNewConstMetric(descKeyUses, prometheus.CounterValue, float64(u.others.Load()), other)
}

// sketch estimates, in bounded space, how often the most frequent keys occur. A new key replaces the least frequent key
// and inherits its count, which is also recorded as the new key's possible overcount. Recording a use takes time
// logarithmic in limit.
type sketch struct {
	limit int
	byKey map[string]*estimate
	order byCount // the same estimates, as a heap
}

// estimate says that a key occurred at most count times and at least count-excess times.
type estimate struct {
	key           string
	count, excess uint64
	heapIndex     int // index in the heap
}

func newSketch(limit int) sketch { return sketch{limit: limit, byKey: map[string]*estimate{}} }

func (s *sketch) note(key string) {
	e := s.byKey[key]
	switch {
	case e != nil:
		e.count++
		heap.Fix(&s.order, e.heapIndex)
	case len(s.order) < s.limit:
		e = &estimate{key: key, count: 1}
		s.byKey[key] = e
		heap.Push(&s.order, e)
	default:
		e = s.order[0]
		delete(s.byKey, e.key)
		e.key, e.excess = key, e.count
		e.count++
		s.byKey[key] = e
		heap.Fix(&s.order, 0)
	}
}

// byCount is a min-heap of estimates, ordered by count.
type byCount []*estimate

func (h byCount) Len() int           { return len(h) }
func (h byCount) Less(i, j int) bool { return h[i].count < h[j].count }
func (h byCount) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].heapIndex, h[j].heapIndex = i, j
}

// Push implements heap.Interface.
func (h *byCount) Push(x any) {
	e := x.(*estimate)
	e.heapIndex = len(*h)
	*h = append(*h, e)
}

// Pop implements heap.Interface.
func (h *byCount) Pop() any {
	last := len(*h) - 1
	e := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return e
}

// upperBound returns an upper bound on how often a key occurred, or 0 if the key is not in the sketch.
func (s *sketch) upperBound(key string) uint64 {
	if e := s.byKey[key]; e != nil {
		return e.count
	}
	return 0
}

// lowerBound returns a lower bound on how often a key occurred.
func (s *sketch) lowerBound(key string) uint64 {
	if e := s.byKey[key]; e != nil {
		return e.count - e.excess
	}
	return 0
}

// top returns up to n keys with the highest lower bounds, leaving out the keys in the given map.
func (s *sketch) top(n int, except map[string]*atomic.Uint64) []string {
	keys := slices.SortedFunc(maps.Keys(s.byKey), func(a, b string) int {
		return cmp.Or(cmp.Compare(s.lowerBound(b), s.lowerBound(a)), cmp.Compare(a, b))
	})
	keys = slices.DeleteFunc(keys, func(k string) bool { return except[k] != nil })
	return keys[:min(n, len(keys))]
}

// decay halves all counts, so that old uses weigh less. It then drops the keys whose count has reached zero. Halving
// keeps the heap's order, so those keys are at its top.
func (s *sketch) decay() {
	for _, e := range s.order {
		e.count, e.excess = e.count/2, e.excess/2
	}
	for len(s.order) > 0 && s.order[0].count == 0 {
		delete(s.byKey, heap.Pop(&s.order).(*estimate).key)
	}
}

// pendingUses remembers the time of the last request for each key that is pending deletion. It keeps only the most
// recently requested keys.
type pendingUses struct {
	limit        int
	stillPending func(arn string) bool

	mu   sync.Mutex
	last map[string]time.Time // guarded by mu; by ARN
}

// maxPendingDeletionSeries is the maximum number of keys pending deletion that get a series. It is generous so that
// requests for other keys do not push out a key that someone still needs. In practice few such keys are requested.
const maxPendingDeletionSeries = 1000

func newPendingUses(limit int, still func(arn string) bool) *pendingUses {
	return &pendingUses{limit: limit, stillPending: still, last: map[string]time.Time{}}
}

func (p *pendingUses) add(key string, now time.Time) {
	if p.limit == 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.last[key] = now
	if len(p.last) <= p.limit {
		return
	}
	oldest := key
	for k, at := range p.last {
		if at.Before(p.last[oldest]) {
			oldest = k
		}
	}
	delete(p.last, oldest)
}

// Describe implements prometheus.Collector.
func (p *pendingUses) Describe(to chan<- *prometheus.Desc) { to <- descPendingUse }

// Collect implements prometheus.Collector.
func (p *pendingUses) Collect(to chan<- prometheus.Metric) {
	p.mu.Lock()
	defer p.mu.Unlock()
	latest := map[string]time.Time{} // by key id, which all regions of a multi-Region key share
	for arn, at := range p.last {
		if !p.stillPending(arn) {
			delete(p.last, arn)
			continue
		}
		if id := arn[strings.LastIndexByte(arn, '/')+1:]; at.After(latest[id]) {
			latest[id] = at
		}
	}
	for id, at := range latest {
		to <- prometheus.MustNewConstMetric(descPendingUse, prometheus.GaugeValue, float64(at.UnixMilli())/1000, id)
	}
}
