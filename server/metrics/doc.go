// Package metrics is what a node tells Prometheus: one registry a node, made by New, and the handler that serves it.
//
// There are two kinds of numbers. Events are counted when they happen: the service, the log store and the audit trail call the methods of
// Metrics through interfaces of their own, so none of them knows this package or Prometheus. States are read at each scrape: Options.State
// fills a State, and a table turns it into metrics.
//
// It promises that counting a request takes no allocation, well under a microsecond, and no lock that another holds for long. The number of
// time series is bounded, whatever callers do: operations, doors, outcomes and key specs are fixed lists, and only the most used keys have
// a series of their own.
//
// It does not promise that a scrape shows one moment: counting goes on while states are read.
//
// The invariant that matters most: no label and no value comes from a request or from a record, except ids of keys.
package metrics
