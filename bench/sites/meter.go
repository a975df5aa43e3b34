package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/lockstep-kms/lockstep/bench/lab"
)

const rowFormat = "%-20s%14s%14s%14s%14s\n"

// meter times the four kinds of request on one cluster.
type meter struct {
	cluster         *lab.Cluster
	requests        int
	key, ciphertext string
}

func newMeter(ctx context.Context, c *lab.Cluster, requests int) (*meter, error) {
	key, err := c.CreateKey(ctx, c.Nodes[0])
	if err != nil {
		return nil, err
	}
	var answer struct{ Ciphertext string }
	err = c.Call(ctx, http.MethodPost, c.Nodes[0].URL+"/v1/keys/"+key+"/encrypt", `{"plaintext":"aGVsbG8="}`, &answer)
	return &meter{c, requests, key, answer.Ciphertext}, err
}

// row measures at node n and prints the figures. Only a node that is cut off may refuse a request.
func (m *meter) row(ctx context.Context, name string, n lab.Node) error {
	health, err := m.cluster.Health(ctx, n)
	if err != nil {
		return err
	}
	call := func(method, path, body string) error {
		return m.cluster.Call(ctx, method, n.URL+path, body, new(struct{}))
	}
	keys := make([]string, m.requests) // Each revocation disables a new key, so that it changes something.
	cells := []any{name}
	for _, request := range []func(i int) error{
		func(i int) (err error) { keys[i], err = m.cluster.CreateKey(ctx, n); return err },
		func(i int) error { return call(http.MethodPost, "/v1/keys/"+cmp.Or(keys[i], m.key)+"/disable", "{}") },
		func(int) error { return call(http.MethodGet, "/v1/keys/"+m.key, "") },
		func(int) error {
			return call(http.MethodPost, "/v1/decrypt", fmt.Sprintf(`{"ciphertext":%q}`, m.ciphertext))
		},
	} {
		cell, err := m.measure(request)
		if refused, ok := errors.AsType[*lab.StatusError](err); ok && health.CutOff {
			cell = fmt.Sprint("status ", refused.Status)
		} else if err != nil {
			return err
		}
		cells = append(cells, cell)
	}
	fmt.Printf(rowFormat, cells...)
	return nil
}

func (m *meter) measure(request func(i int) error) (string, error) {
	took := make([]time.Duration, m.requests)
	for i := range took {
		began := time.Now()
		if err := request(i); err != nil {
			return "", err
		}
		took[i] = time.Since(began)
	}
	s := lab.Summarize(took)
	return fmt.Sprintf("%.1f (%.0f)", 1000*s.P50.Seconds(), 1000*s.Max.Seconds()), nil
}
