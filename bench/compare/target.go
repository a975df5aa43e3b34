package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/lockstep-kms/lockstep/bench/lab"
)

// target is a row that is ready to be measured.
type target struct {
	row     row
	server  *server
	request request
	library libraryCall // nil if the row has none
}

// newTarget prepares a row, and checks that the server serves its request.
func newTarget(ctx context.Context, r row, s *server) (t target, err error) {
	t = target{row: r, server: s}
	if t.request, err = r.request(ctx, s); err != nil {
		return t, err
	}
	if r.library != nil {
		if t.library, err = r.library(); err != nil {
			return t, err
		}
	}
	return t, t.try()
}

// load returns a load that sends the target's request. The caller sets its size.
func (t target) load() (lab.Load, error) {
	r := t.request
	u, err := url.Parse(r.url)
	if err != nil {
		return lab.Load{}, err
	}
	if r.signer != nil {
		if r.headers, err = r.signer.Sign(r.url, r.operation, r.body); err != nil {
			return lab.Load{}, err
		}
	}
	method := http.MethodPost
	if r.body == "" {
		method = http.MethodGet
	}
	l := lab.Load{Address: u.Host, TLS: t.server.tls, Request: lab.FormatRequest(method, u, r.body, r.headers...),
		Status: http.StatusOK, PIDs: []int{t.server.PID}}
	if r.allNodes {
		l.PIDs = nil
		for _, n := range t.server.cluster.Nodes {
			l.PIDs = append(l.PIDs, n.PID)
		}
	}
	return l, nil
}

// try sends the request once, and checks the response.
func (t target) try() error {
	l, err := t.load()
	if err != nil {
		return err
	}
	conn, err := lab.DialTLS(l.Address, l.TLS)
	if err != nil {
		return err
	}
	defer conn.Close()
	status, body, err := conn.Do(l.Request, 10*time.Second)
	switch {
	case err != nil:
		return err
	case status != l.Status:
		return &lab.StatusError{Request: t.request.url, Status: status, Body: body}
	case t.request.batch:
		return checkBatch(body)
	}
	return nil
}

// checkBatch returns an error unless a response of the REST or Vault door has a result for every item. The status of a
// batch says nothing about its items.
func checkBatch(response []byte) error {
	type result struct{ Ciphertext, Plaintext string }
	var batch struct {
		Results []result
		Data    struct {
			Results []result `json:"batch_results"`
		}
	}
	if err := json.Unmarshal(response, &batch); err != nil {
		return err
	}
	served := 0
	for _, r := range append(batch.Results, batch.Data.Results...) {
		if r != (result{}) {
			served++
		}
	}
	if served != batchSize {
		return fmt.Errorf("%d of the batch's %d items were served", served, batchSize)
	}
	return nil
}

// measure loads the server for one round, and then times the row's library call.
func (t target) measure(ctx context.Context, o options) (measurement, error) {
	l, err := t.load()
	if err != nil {
		return measurement{}, err
	}
	l.Connections, l.WarmUp, l.Duration = o.connections, o.warmUp, o.duration
	if t.row.oneClient {
		l.Connections = 1
	}
	r, err := l.Run()
	switch {
	case err != nil:
		return measurement{}, err
	case r.Failed > 0:
		return measurement{}, fmt.Errorf("%d requests failed: %s", r.Failed, r.FirstError)
	case r.CPU <= 0:
		return measurement{}, errors.New("nothing was measured; raise -duration")
	}
	m := measurement{cpu: r.CPU, perSecond: r.PerSecond, p50: r.P50, p99: r.P99}
	if t.library != nil {
		// A tenth of the time is enough, because the call has no network and no other process to wait for.
		if m.library, err = t.library.cpuPerCall(o.duration / 10); err != nil {
			return measurement{}, err
		}
	}
	return m, t.server.checkStillFollower(ctx)
}
