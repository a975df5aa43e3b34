// Command lookup measures how long the first page of an audit search takes on one node.
//
// It writes and rotates a trail as a node would, and indexes it with package audit/index. It then runs searches that
// match many, few or no records. It tries each filter alone and in combinations. The slowest searches combine filters
// that each match many records, but together match none.
//
// Every search runs several times. The command prints the median time, the longest time, and the median CPU time. With
// -cold, each printed search runs once more after the page cache is dropped, which needs root on Linux.
//
//	go run ./bench/lookup -records 1000000
//	go run ./bench/lookup -records 10000000 -dir /var/tmp -cold
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/lockstep-kms/lockstep/audit/index"
	"github.com/lockstep-kms/lockstep/bench/lab"
)

// options are the command's flags.
type options struct {
	records         int
	fileSize        int64
	dir             string
	combinedQueries int
	repetitions     int
	coldCache       bool
}

const pageSize = 100

func main() {
	var o options
	flag.IntVar(&o.records, "records", 1_000_000, "records of the trail")
	flag.Int64Var(&o.fileSize, "file-size", 256<<20, "bytes at which the file is rotated")
	flag.StringVar(&o.dir, "dir", "", "where the trail is made, and removed afterwards: about 1 KB a record; default: the system's temporary directory")
	flag.IntVar(&o.combinedQueries, "combined", 300, "random combinations of filters that are measured")
	flag.IntVar(&o.repetitions, "repeat", 5, "times that each search is made")
	flag.BoolVar(&o.coldCache, "cold", false, "also search after dropping the page cache (root, Linux)")
	flag.Parse()
	lab.Main("lookup", o.dir, func(ctx context.Context, dir string) error { return run(ctx, dir, o) })
}

// run writes the trail in dir, measures the searches and prints the results.
func run(ctx context.Context, dir string, o options) (err error) {
	if o.records < 1 || o.repetitions < 1 || o.fileSize < 1<<20 {
		return errors.New("-records and -repeat are at least 1, -file-size is at least 1 MiB")
	}
	path := filepath.Join(dir, "audit.jsonl")
	fmt.Printf("%s\n", lab.Environment())
	start := time.Now()
	files, size, err := writeTrail(ctx, path, o.records, o.fileSize)
	if err != nil {
		return err
	}
	fmt.Printf("%d records, %.2f GB in %d files, %.0f B a record, made in %.1f s\n", o.records, float64(size)/1e9, files, float64(size)/float64(o.records), time.Since(start).Seconds())

	x, err := buildIndex(ctx, path, o.records)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, x.Close()) }()
	if err := measureSearches(ctx, x, o, "alone", singleFilterQueries()); err != nil {
		return err
	}
	return measureSearches(ctx, x, o, "combined", combinedFilterQueries(o.combinedQueries))
}

// buildIndex builds the index and prints its cost.
func buildIndex(ctx context.Context, path string, records int) (*index.Index, error) {
	before := liveHeapBytes()
	start, spent := time.Now(), cpuTime()
	x := index.Open(index.Options{Path: path})
	stats, err := x.Stats(ctx)
	if err != nil {
		return nil, errors.Join(err, x.Close())
	}
	took, cpu := time.Since(start), cpuTime()-spent
	if stats.Records != int64(records) || stats.Skipped != 0 {
		return nil, errors.Join(fmt.Errorf("the index has %d records and skipped %d lines, %d records were written", stats.Records, stats.Skipped, records), x.Close())
	}
	var size int64
	names, _ := filepath.Glob(filepath.Join(path+".index", "*"))
	for _, name := range names {
		if info, err := os.Stat(name); err == nil {
			size += info.Size()
		}
	}
	fmt.Printf("index: made in %.1f s, %.2f us of CPU a record, %.1f B a record on disk, %.2f B a record in memory beside %.1f MB\n",
		took.Seconds(), cpu.Seconds()*1e6/float64(records), float64(size)/float64(records),
		max(0, liveHeapBytes()-before-fixedIndexMemory)/float64(records), fixedIndexMemory/1e6)
	start = time.Now()
	if err := x.Close(); err != nil {
		return nil, err
	}
	x = index.Open(index.Options{Path: path})
	if _, err := x.Stats(ctx); err != nil {
		return nil, errors.Join(err, x.Close())
	}
	fmt.Printf("restart: %.0f ms\n", time.Since(start).Seconds()*1e3)
	return x, nil
}

// fixedIndexMemory is the number of bytes that an audit index needs regardless of the trail's size: one read buffer,
// and the chunk of the index that is being filled.
const fixedIndexMemory = 1<<20 + 16*4096*4

// liveHeapBytes returns the size of the live heap.
func liveHeapBytes() float64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc)
}

// namedQuery is a search query with a name for the output.
type namedQuery struct {
	name  string
	query index.Query
}

// measureSearches measures the queries and prints a row for each. If the parameter title is not "alone", only the ten
// queries with the most CPU time get a row. The last line shows the distribution of times over all queries.
func measureSearches(ctx context.Context, x *index.Index, o options, title string, questions []namedQuery) error {
	type result struct {
		namedQuery
		hits          int
		median, worst time.Duration
		cpu           time.Duration // median CPU time
		cold          time.Duration
	}
	var all []result
	for _, q := range questions {
		q.query.Limit, q.query.Bytes, q.query.All = pageSize, 2<<20, q.query.Visible == ""
		r := result{namedQuery: q}
		var took, cpu []time.Duration
		for range o.repetitions + 1 { // The first run is a warm-up.
			start, spent := time.Now(), cpuTime()
			page, err := x.Search(ctx, q.query)
			if err != nil {
				return err
			}
			took, cpu = append(took, time.Since(start)), append(cpu, cpuTime()-spent)
			r.hits = len(page.Hits)
		}
		took, cpu = took[1:], cpu[1:]
		slices.Sort(took)
		slices.Sort(cpu)
		r.median, r.worst, r.cpu = took[len(took)/2], took[len(took)-1], cpu[len(cpu)/2]
		all = append(all, r)
	}
	ms := func(d time.Duration) string { return fmt.Sprintf("%.1f", d.Seconds()*1e3) }
	fmt.Printf("\n%s, first page of %d\n\n| search | records on the page | median ms | CPU ms | longest ms | cold ms |\n|---|---|---|---|---|---|\n", title, pageSize)
	slices.SortStableFunc(all, func(a, b result) int { return int(b.cpu - a.cpu) })
	shown := all
	if title != "alone" {
		shown = all[:min(len(all), 10)]
	}
	for i := range shown {
		r := &shown[i]
		if o.coldCache {
			if err := dropCache(); err != nil {
				return err
			}
			start := time.Now()
			if _, err := x.Search(ctx, r.query); err != nil {
				return err
			}
			r.cold = time.Since(start)
		}
		fmt.Printf("| %s | %d | %s | %s | %s | %s |\n", r.name, r.hits, ms(r.median), ms(r.cpu), ms(r.worst), ms(r.cold))
	}
	quantile := func(of func(result) time.Duration, q float64) string {
		var d []time.Duration
		for _, r := range all {
			d = append(d, of(r))
		}
		slices.Sort(d)
		return ms(d[int(q*float64(len(d)-1))])
	}
	median := func(r result) time.Duration { return r.median }
	fmt.Printf("\n%d searches: p50 %s, p99 %s, longest median %s, longest single %s; CPU p50 %s, most %s\n", len(all), quantile(median, 0.5), quantile(median, 0.99), quantile(median, 1),
		quantile(func(r result) time.Duration { return r.worst }, 1), quantile(func(r result) time.Duration { return r.cpu }, 0.5), quantile(func(r result) time.Duration { return r.cpu }, 1))
	return nil
}

// cpuTime returns the CPU time that this process has used. On a busy machine it is more meaningful than wall time.
func cpuTime() time.Duration {
	var u syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &u) != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// dropCache drops the kernel's page cache.
func dropCache() error {
	syscall.Sync()
	return os.WriteFile("/proc/sys/vm/drop_caches", []byte("3"), 0)
}

// filterValues lists three values for each search filter: the first matches many records, the second few, and the
// third none.
var filterValues = map[string][3]string{
	"principal": {principal(0), principal(principals - 1), principal(principals)},
	"key":       {key(0), key(keys - 1), key(keys)},
	"event":     {"Decrypt", "ScheduleKeyDeletion", "DeriveSharedSecret"},
	"source":    {source(0), source(sources - 1), "192.0.2.1"},
	"error":     {"access_denied", "conflict", "no_quorum"},
	"account":   {account(0), account(accounts - 1), "999999999999"},
}

var valueKinds = [3]string{"many", "few", "none"}

func setFilter(q *index.Query, filter, value string) {
	switch filter {
	case "principal":
		q.Principal = value
	case "key":
		q.Key = value
	case "event":
		q.Event = value
	case "source":
		q.Source = value
	case "error":
		q.Error = value
	case "account":
		q.Visible = value // Search as a tenant would.
	}
}

// singleFilterQueries returns queries that use each filter alone.
func singleFilterQueries() []namedQuery {
	all := []namedQuery{{name: "nothing"}, {"request id, none", index.Query{RequestID: "none"}},
		{"event id, none", index.Query{EventID: "none"}},
		{"event id, the first of all", index.Query{EventID: eventID(0)}}, {"request id, the first of all", index.Query{RequestID: requestID(0)}},
		{"time, the oldest hour", index.Query{From: trailStart.UnixMilli(), To: trailStart.Add(time.Hour).UnixMilli()}}}
	for _, filter := range []string{"principal", "key", "event", "source", "error", "account"} {
		for i, value := range filterValues[filter] {
			q := namedQuery{name: filter + ", " + valueKinds[i]}
			setFilter(&q.query, filter, value)
			all = append(all, q)
		}
	}
	return all
}

// combinedFilterQueries returns n queries. The first few combine filters that each match many records but together
// match none. The rest are random.
func combinedFilterQueries(n int) []namedQuery {
	many := func(but string, filters ...string) namedQuery {
		var q namedQuery
		for _, f := range filters {
			setFilter(&q.query, f, filterValues[f][0])
		}
		if but == "key" { // The chosen principal never uses this key.
			q.query.Key = key(1)
		}
		q.name = strings.Join(filters, " + ") + ", each many, together none"
		return q
	}
	all := []namedQuery{many("key", "principal", "key"), many("key", "principal", "key", "account"),
		many("key", "principal", "key", "event", "source", "account"),
		many("key", "principal", "key", "event", "source", "error", "account")}
	random := rand.New(rand.NewPCG(1, 2))
	for len(all) < n {
		var q namedQuery
		var parts []string
		for _, filter := range []string{"principal", "key", "event", "source", "error", "account"} {
			if random.IntN(2) == 0 {
				continue
			}
			i := random.IntN(8) // Prefer common values, because they make the slowest searches.
			i = max(0, i-5)
			value := filterValues[filter][i]
			if i == 0 && filter == "key" {
				value = key(random.IntN(4))
			}
			setFilter(&q.query, filter, value)
			parts = append(parts, filter+" "+valueKinds[i])
		}
		if random.IntN(4) == 0 {
			b := random.IntN(2) == 0
			q.query.ReadOnly = &b
			parts = append(parts, fmt.Sprintf("read only %v", b))
		}
		q.name = strings.Join(parts, ", ")
		all = append(all, q)
	}
	return all
}
