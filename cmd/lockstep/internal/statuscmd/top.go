package statuscmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/dial"
)

const (
	shortestInterval   = 100 * time.Millisecond
	minReadTimeout     = time.Second // minimum time to wait for a node's response
	maxOperationsShown = 8
)

func (c *commands) top() *cobra.Command {
	var interval time.Duration
	var once bool
	cmd := &cobra.Command{
		Use: "top", Short: "Show live activity on each node", Args: cobra.NoArgs,
		Long: `Polls every node's metrics and shows the number of requests, errors and failures (server-side errors)
per second. The table also shows CPU use, node state and the latency of successful requests. On a terminal the table
refreshes until you press q. Otherwise tables are printed one after another. With -o json, the output is one JSON
object per line. The command requires --metrics-token, except on development nodes.`,
		Example: "  lockstep top\n  lockstep top --once --interval 5s\n  lockstep top -o json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if interval < shortestInterval {
				return cli.UsageErrorf("--interval must be at least %s", shortestInterval)
			}
			ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
			defer stop()
			ctx, restore := c.untilQuitKey(ctx)
			defer restore()
			return c.watch(ctx, interval, once)
		},
	}
	cmd.Flags().DurationVar(&interval, "interval", 2*time.Second, "time between updates")
	cmd.Flags().BoolVar(&once, "once", false, "measure for one interval, print the table and exit")
	return c.addFlags(cli.Calls(cmd, "Metrics"))
}

// reading is the result of fetching the metrics of one address.
type reading struct {
	addr   string
	sample *status.Sample
	err    error
}

// watch polls the metrics and prints them until ctx ends.
func (c *commands) watch(ctx context.Context, interval time.Duration, once bool) error {
	if err := c.CheckOutput(); err != nil {
		return err
	}
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	var before []reading
	for {
		now, err := queryAll(c.App, func(to *client.Client, addr string) reading {
			return c.read(ctx, to, addr, max(interval, minReadTimeout))
		})
		switch {
		case err != nil:
			return err
		case ctx.Err() != nil:
			return nil
		case before == nil:
			if err := errIfAllFailed(now); err != nil {
				return err
			}
		default:
			if err := c.show(activityBetween(before, now)); err != nil || once {
				return err
			}
		}
		before = now
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
	}
}

// read fetches the metrics of one address. The timeout keeps a slow node from delaying the table.
func (c *commands) read(ctx context.Context, to *client.Client, addr string, timeout time.Duration) reading {
	asked, cancel := dial.WithTimeout(ctx, timeout)
	defer cancel()
	s, err := c.fetchMetrics(asked, to)
	if err != nil && asked.Err() != nil {
		err = fmt.Errorf("no response within %s", timeout)
	}
	return reading{addr, s, err}
}

// errIfAllFailed returns the combined errors if no address returned its metrics, and nil otherwise.
func errIfAllFailed(all []reading) error {
	var errs []error
	for _, r := range all {
		if r.err == nil {
			return nil
		}
		errs = append(errs, fmt.Errorf("%s: %w", r.addr, r.err))
	}
	return errors.Join(errs...)
}

// activity holds what 'lockstep top' shows in one refresh.
type activity struct {
	Time       time.Time           `json:"time"`
	Nodes      []nodeActivity      `json:"nodes"`
	Operations []operationActivity `json:"operations"` // the most frequent operations
	Sites      []siteActivity      `json:"sites,omitempty"`
}

// nodeActivity is a node's state and its per-second rates between two readings. Unknown values are nil.
type nodeActivity struct {
	Addr     string   `json:"addr"`
	Name     string   `json:"name"`
	Site     string   `json:"site,omitempty"`
	State    string   `json:"state"`
	Requests *float64 `json:"requests_per_second"`
	Errors   *float64 `json:"errors_per_second"`
	Failures *float64 `json:"failures_per_second"`
	P50      *float64 `json:"p50_seconds"`
	P99      *float64 `json:"p99_seconds"`
	CPU      *float64 `json:"cpu_cores"`
	Lag      *float64 `json:"lag_seconds"`
	Lease    *float64 `json:"lease_seconds"`
	Inside   *float64 `json:"requests_inside"`
	Audit    *float64 `json:"audit_queue_records"`
	Error    string   `json:"error,omitempty"`
}

// operationActivity is the request rate and latency of one operation across all nodes.
type operationActivity struct {
	Operation string   `json:"operation"`
	Requests  float64  `json:"requests_per_second"`
	P50       *float64 `json:"p50_seconds"`
	P99       *float64 `json:"p99_seconds"`
}

const (
	requestsTotal   = "lockstep_requests_total"
	requestDuration = "lockstep_request_duration_seconds"
)

// activityBetween computes the rates and latencies between two readings of the metrics. Both slices must list the same
// addresses in the same order.
func activityBetween(before, now []reading) activity {
	a := activity{Operations: []operationActivity{}}
	for i := range now {
		if s := now[i].sample; s != nil && s.At.After(a.Time) {
			a.Time = s.At
		}
		a.Nodes = append(a.Nodes, nodeActivityBetween(before[i], now[i]))
		if sites := sitesOf(now[i].sample); sites != nil {
			a.Sites = sites
		}
	}
	a.Operations = busiestOperations(before, now)
	return a
}

func nodeActivityBetween(before, now reading) nodeActivity {
	d := nodeActivity{Addr: now.addr, Name: "-", State: "no answer"}
	s := now.sample
	if s == nil {
		d.Error = cli.OneLine(now.err)
		return d
	}
	s.Each("lockstep_build_info", func(m *dto.Metric) { d.Name = status.Label(m, "node") })
	s.Each("lockstep_site_info", func(m *dto.Metric) { d.Site = status.Label(m, "site") })
	d.State = stateOf(s)
	known := func(name string, labels ...string) *float64 {
		if v, ok := s.Value(name, labels...); ok {
			return &v
		}
		return nil
	}
	d.Lag, d.Lease, d.Audit = known("lockstep_lag_seconds"), known("lockstep_lease_remaining_seconds"), known("lockstep_audit_queue_records")
	d.Inside = known("lockstep_queue_depth", "queue", "serving")
	old := before.sample
	if old == nil || !s.At.After(old.At) {
		return d
	}
	a := func(count func(*status.Sample) float64) *float64 {
		v := status.Increase(count(old), count(s)) / s.At.Sub(old.At).Seconds()
		return &v
	}
	d.Requests = a(func(s *status.Sample) float64 { return s.Sum(requestsTotal) })
	d.Errors = a(func(s *status.Sample) float64 { return s.Sum(requestsTotal) - s.Sum(requestsTotal, "outcome", "ok") })
	d.Failures = a(func(s *status.Sample) float64 {
		return s.Sum(requestsTotal, "outcome", "internal") + s.Sum(requestsTotal, "outcome", "unavailable") + s.Sum(requestsTotal, "outcome", "outcome_unknown")
	})
	d.CPU = a(func(s *status.Sample) float64 { return s.Sum("process_cpu_seconds_total") })
	d.P50, d.P99 = quantiles(status.BucketIncrease(old.Buckets(requestDuration, "outcome", "ok"),
		s.Buckets(requestDuration, "outcome", "ok")))
	return d
}

func quantiles(counts map[float64]float64) (p50, p99 *float64) {
	of := func(q float64) *float64 {
		if v, ok := status.Quantile(q, counts); ok {
			return &v
		}
		return nil
	}
	return of(.5), of(.99)
}

func stateOf(s *status.Sample) string {
	is := func(name string) bool { return s.Sum(name) == 1 }
	switch {
	case !is("lockstep_initialized"):
		return "not initialized"
	case is("lockstep_quarantined") && is("lockstep_site_info"):
		return "quarantined"
	case is("lockstep_sealed"):
		return "sealed"
	case is("lockstep_audit_blocked"):
		return "audit blocked"
	case !is("lockstep_can_serve_crypto"):
		return "not serving"
	case is("lockstep_cut_off"):
		return "cut off"
	case is("lockstep_leader"):
		return "leads"
	}
	return "follows"
}

// busiestOperations returns the activity of the most frequent operations across all nodes, in descending order of rate.
func busiestOperations(before, now []reading) []operationActivity {
	rates := map[string]float64{}
	for i := range now {
		old, s := before[i].sample, now[i].sample
		if old == nil || s == nil || !s.At.After(old.At) {
			continue
		}
		seen := map[string]bool{}
		s.Each(requestsTotal, func(m *dto.Metric) { seen[status.Label(m, "operation")] = true })
		for name := range seen {
			rates[name] += status.Increase(old.Sum(requestsTotal, "operation", name), s.Sum(requestsTotal, "operation", name)) / s.At.Sub(old.At).Seconds()
		}
	}
	all := []operationActivity{}
	for name, rate := range rates {
		if rate > 0 {
			all = append(all, operationActivity{Operation: name, Requests: rate})
		}
	}
	slices.SortFunc(all, func(x, y operationActivity) int {
		return cmp.Or(cmp.Compare(y.Requests, x.Requests), cmp.Compare(x.Operation, y.Operation))
	})
	all = all[:min(len(all), maxOperationsShown)]
	for i := range all {
		all[i].P50, all[i].P99 = quantiles(sumLatencyBuckets(before, now, all[i].Operation))
	}
	return all
}

// sumLatencyBuckets returns the latency histogram of an operation's successful requests between two readings, summed
// over all nodes. It skips a node if either of its readings failed.
func sumLatencyBuckets(before, now []reading, operation string) map[float64]float64 {
	sum := map[float64]float64{}
	for i := range now {
		old, s := before[i].sample, now[i].sample
		if old == nil || s == nil || !s.At.After(old.At) {
			continue
		}
		of := func(s *status.Sample) map[float64]float64 {
			return s.Buckets(requestDuration, "outcome", "ok", "operation", operation)
		}
		for bound, n := range status.BucketIncrease(of(old), of(s)) {
			sum[bound] += n
		}
	}
	return sum
}

// show prints one refresh of top, as JSON or as a table.
func (c *commands) show(a activity) error {
	if c.WantsJSON() {
		return json.NewEncoder(c.Out).Encode(a)
	}
	if c.Width() == 0 {
		return c.Draw("", func(w io.Writer) {
			a.printTable(w)
			fmt.Fprintln(w)
		})
	}
	return c.Draw("\x1b[H\x1b[J", a.printTable) // Move the cursor to the top left and clear the screen below it.
}

func (a activity) printTable(w io.Writer) {
	fmt.Fprintf(w, "%s\n\n", a.Time.UTC().Format(time.RFC3339))
	hasSites := slices.ContainsFunc(a.Nodes, func(n nodeActivity) bool { return n.Site != "" })
	row := SiteRows(w, hasSites)
	row("NODE", "SITE", "STATE", "REQ/S", "ERR/S", "FAIL/S", "P50", "P99", "CPU", "INSIDE", "LAG", "LEASE",
		"AUDIT QUEUE")
	if hasSites { // The lease says how long a node that is cut off still serves.
		cli.Spare(w, "INSIDE", "P50", "CPU", "AUDIT QUEUE")
	} else {
		cli.Spare(w, "INSIDE", "P50", "LEASE", "CPU", "AUDIT QUEUE")
	}
	for _, n := range a.Nodes {
		if n.Error != "" {
			row(n.Addr, "-", n.State, "-", "-", "-", "-", "-", "-", "-", "-", "-", n.Error)
			continue
		}
		row(n.Name, n.Site, n.State, formatOptional(n.Requests, "%.1f"), formatOptional(n.Errors, "%.1f"),
			formatOptional(n.Failures, "%.1f"), formatLatency(n.P50), formatLatency(n.P99),
			formatOptional(n.CPU, "%.2f"), formatOptional(n.Inside, "%.0f"), formatOptionalSeconds(n.Lag),
			formatOptionalSeconds(n.Lease), formatOptional(n.Audit, "%.0f"))
	}
	printSiteActivity(w, a.Sites)
	if len(a.Operations) == 0 {
		return
	}
	fmt.Fprintln(w)
	cli.Row(w, "OPERATION", "REQ/S", "P50", "P99")
	for _, o := range a.Operations {
		cli.Row(w, o.Operation, formatOptional(&o.Requests, "%.1f"), formatLatency(o.P50), formatLatency(o.P99))
	}
}

func formatOptional(v *float64, format string) string {
	if v == nil {
		return "-"
	}
	return fmt.Sprintf(format, *v)
}

func formatOptionalSeconds(s *float64) string {
	if s == nil {
		return "-"
	}
	return formatSeconds(*s)
}

func formatLatency(s *float64) string {
	if s == nil {
		return "-"
	}
	return fmt.Sprintf("%.2fms", *s*1000)
}
