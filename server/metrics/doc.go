// Package metrics exports a node's metrics to Prometheus. New creates the node's registry, and Metrics.Handler serves
// it.
//
// There are two kinds of metrics. Events are counted when they happen. The service, the log store and the audit trail
// call the methods of Metrics through their own interfaces, so they depend on neither this package nor Prometheus.
// States are read at each scrape: Options.State fills a State, and a table converts it to metrics. A scrape is not an
// atomic snapshot, because counting continues while states are read.
//
// Counting a request does not allocate, takes well under a microsecond, and waits for no long-held lock. The number of
// time series is bounded whatever callers do. Operations, doors, outcomes and key specs are fixed lists, and only the
// most used keys have their own series.
//
// Apart from key ids, no label or value may come from a request or a record.
package metrics
