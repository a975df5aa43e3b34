package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/bench/lab"
	"github.com/lockstep-kms/lockstep/kms"
)

// These are the sessions of -neighbor, which have different roles.
const (
	quiet = iota
	noisy
)

const quietPause = 5 * time.Millisecond

// quietCalls names the quiet client's requests. The others are compared with the first.
var quietCalls = [...]string{"encrypt", "sign P-256", "batch of two"}

// latencies has the samples of each quiet call.
type latencies [len(quietCalls)][]time.Duration

// street is a server with a quiet and a noisy client.
type street struct {
	label, host string
	quiet       [len(quietCalls)]lab.Request
	noisy       lab.Request

	alone, beside   latencies
	served, refused atomic.Int64  // noisy requests
	refusal         error         // the first
	noisyFor        time.Duration // in all rounds
}

func (b *bench) runNeighbor(ctx context.Context) error {
	l, err := b.startLockstep(ctx, 1)
	if err != nil {
		return err
	}
	s, err := b.lockstepStreet(ctx, l)
	if err != nil {
		return err
	}
	streets := []*street{s}

	if len(b.selected("bao")) > 0 {
		if s, err = b.baoStreet(ctx); err != nil {
			return err
		}
		streets = append(streets, s)
	}
	return b.measureStreets(ctx, streets)
}

func (b *bench) lockstepStreet(ctx context.Context, l *lockstep) (*street, error) {
	return b.newStreet(ctx, "Lockstep", l.fleet, func(role string) error {
		allow := policy(`"Effect":"Allow","Action":"kms:Sign","Resource":"*",
			"Condition":{"ForAnyValue:StringEquals":{"kms:ResourceAliases":"alias/%s-sign"}}`, role)
		return l.root.PutRolePolicy(ctx, &kms.PutInlinePolicyRequest{Name: role, PolicyName: "sign",
			PolicyDocument: allow}, client.WaitAll(10*time.Second))
	})
}

func (b *bench) baoStreet(ctx context.Context) (*street, error) {
	f, err := b.startBao(ctx)
	if err != nil {
		return nil, err
	}
	return b.newStreet(ctx, "OpenBao", f, func(role string) error {
		rules := fmt.Sprintf(baoPolicy+"\n"+`path "transit/sign/%[1]s-sign" { capabilities = ["update"] }`, role)
		return f.admin.Call(ctx, "/v1/sys/policies/acl/"+role, fmt.Sprintf(`{"policy":%q}`, rules), nil)
	})
}

// newStreet gives both roles a signing key, and formats their requests.
func (b *bench) newStreet(ctx context.Context, label string, f *fleet, allowSigning func(role string) error) (
	*street, error,
) {
	for i, kind := range []string{quiet: "ecdsa-p256", noisy: b.noisyKey} {
		if err := f.admin.Call(ctx, "/v1/transit/keys/"+f.role(i)+"-sign", `{"type":"`+kind+`"}`, nil); err != nil {
			return nil, err
		}
		if err := allowSigning(f.role(i)); err != nil {
			return nil, err
		}
	}

	host := strings.TrimPrefix(f.vaultURL, "https://")
	sign := func(i int) lab.Request {
		return post(host, "/v1/transit/sign/"+f.role(i)+"-sign", f.tokens[i], `{"input":"`+encodedValue+`"}`)
	}
	encrypt := func(body string) lab.Request {
		return post(host, "/v1/transit/encrypt/"+f.name(quiet), f.tokens[quiet], body)
	}
	item := `{"plaintext":"` + encodedValue + `"}`
	batch := `{"batch_input":[` + item + "," + item + `]}`
	return &street{label: label, host: host, noisy: sign(noisy),
		quiet: [...]lab.Request{encrypt(item), sign(quiet), encrypt(batch)}}, nil
}

func (b *bench) measureStreets(ctx context.Context, streets []*street) error {
	for round := range b.rounds {
		fmt.Printf("round %d of %d\n", round+1, b.rounds)
		for _, s := range streets {
			if err := b.measureQuiet(ctx, s, &s.alone); err != nil {
				return fmt.Errorf("%s, alone: %w", s.label, err)
			}
			if err := b.measureBeside(ctx, s); err != nil {
				return fmt.Errorf("%s, beside the noisy client: %w", s.label, err)
			}
		}
	}

	for _, s := range streets {
		s.print()
	}
	return nil
}

// measureQuiet runs the quiet client for one turn.
func (b *bench) measureQuiet(ctx context.Context, s *street, into *latencies) error {
	conn, err := lab.DialTLS(s.host, b.cert.Client)
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := call(conn, s.quiet[0], nil); err != nil { // This one waits for the server to finish the handshake.
		return err
	}

	for end := time.Now().Add(b.duration); ; {
		for i, request := range s.quiet {
			if err := lab.Pause(ctx, quietPause); err != nil {
				return err
			}
			began := time.Now()
			if err := call(conn, request, nil); err != nil {
				return fmt.Errorf("%s: %w", quietCalls[i], err)
			}
			into[i] = append(into[i], time.Since(began))
		}
		if time.Now().After(end) {
			return nil
		}
	}
}

// measureBeside runs the quiet client for one turn, once each of the noisy client's connections has had a response.
func (b *bench) measureBeside(ctx context.Context, s *street) error {
	conns := make([]*lab.Conn, b.noisy)
	defer closeAll(conns)
	err := runSteps(ctx, step{len(conns), func(i int) (err error) {
		conns[i], err = lab.DialTLS(s.host, b.cert.Client)
		return err
	}})
	if err != nil {
		return err
	}

	ctx, stop := context.WithCancelCause(ctx)
	var answered, running sync.WaitGroup
	answered.Add(len(conns))
	began := time.Now()
	for _, conn := range conns {
		running.Go(func() {
			err := s.signNoisily(conn)
			answered.Done()
			for err == nil && ctx.Err() == nil {
				err = s.signNoisily(conn)
			}
			stop(err)
		})
	}
	answered.Wait()

	err = b.measureQuiet(ctx, s, &s.beside)
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	stop(nil)
	running.Wait()
	s.noisyFor += time.Since(began)
	return err
}

// signNoisily makes one noisy request. A server may refuse it for lack of capacity.
func (s *street) signNoisily(conn *lab.Conn) error {
	err := call(conn, s.noisy, nil)
	if err == nil {
		s.served.Add(1)
		return nil
	}

	refusal, ok := errors.AsType[*lab.StatusError](err)
	if ok && (refusal.Status == http.StatusTooManyRequests || refusal.Status == http.StatusServiceUnavailable) {
		if s.refused.Add(1) == 1 {
			s.refusal = err
		}
		return nil
	}
	return fmt.Errorf("noisy signature: %w", err)
}

func (s *street) print() {
	ms := func(d time.Duration) float64 { return d.Seconds() * 1000 }
	encrypt := lab.Summarize(s.beside[0])
	fmt.Printf("\n%-14s alone p50     p99  beside p50     p99  samples  p50 / encrypt's\n", s.label+", ms")
	for i, name := range quietCalls {
		alone := lab.Summarize(s.alone[i])
		beside := lab.Summarize(s.beside[i])
		fmt.Printf("  %-12s %9.2f %7.2f %11.2f %7.2f %8d %16.1f\n", name, ms(alone.P50), ms(alone.P99),
			ms(beside.P50), ms(beside.P99), beside.N, ms(beside.P50)/ms(encrypt.P50))
	}
	fmt.Printf("  noisy client: %.0f signatures a second, %d refused\n",
		float64(s.served.Load())/s.noisyFor.Seconds(), s.refused.Load())
	if s.refusal != nil {
		fmt.Println("    the first with", s.refusal)
	}
}
