package client

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

// withSession adds the token of Config.Session to p and calls send. If the token is rejected, it tries one other token.
// A write that may have been applied is not sent again, because the next token may belong to another caller. Its code
// is outcome_unknown.
func (c *Client) withSession(ctx context.Context, p *preparedRequest, send func() error) (err error) {
	if c.cfg.Session == nil || p.open {
		return send()
	}
	token := ""
	for range 2 {
		token, err = c.cfg.Session(ctx, c, token)
		if err != nil {
			return err
		}
		p.header.Set("Authorization", "Bearer "+token)
		if err = send(); kms.CodeOf(err) != kms.CodeUnauthenticated {
			break
		}
	}
	return err
}

// renewalGap is the shortest time between two attempts to renew a session that is still valid.
const renewalGap = 10 * time.Second

// sessionCache keeps one session for many calls. It renews the session in the background during the last quarter of its
// life, so that calls neither wait for a login nor notice a short outage of the token's issuer.
type sessionCache struct {
	logIn func(context.Context, *Client) (*kms.SessionAnswer, error)

	mu                sync.Mutex
	current           string    // guarded by mu
	renewAt, expireAt time.Time // guarded by mu
	// running holds the logins in progress. Clients do not wait for each other, because one may have only the address
	// of a hung node. Guarded by mu.
	running map[*routing]*login
}

// login is one login in progress. Its result is set before done is closed.
type login struct {
	done     chan struct{}
	token    string
	err      error
	timedOut bool // It reached the deadline of the call that started it.
}

// token implements Config.Session.
func (s *sessionCache) token(ctx context.Context, c *Client, rejected string) (string, error) {
	for ctx.Err() == nil {
		token, l := s.tokenOrLogin(ctx, c, rejected)
		if l == nil {
			return token, nil
		}
		select {
		case <-ctx.Done():
		case <-l.done:
			if !l.timedOut {
				return l.token, l.err
			}
		}
	}
	return "", fmt.Errorf("logging in: %w", ctx.Err())
}

func (s *sessionCache) tokenOrLogin(ctx context.Context, c *Client, rejected string) (string, *login) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now().Round(0) // The monotonic clock stops while a machine is suspended.
	if s.current == rejected || !now.Before(s.expireAt) {
		s.current = ""
	}
	if s.current == "" {
		return "", s.start(ctx, c)
	}
	if now.After(s.renewAt) {
		s.renewAt = now.Add(renewalGap)
		s.start(context.Background(), c)
	}
	return s.current, nil
}

// start returns the running login of c, or starts one. The caller must hold mu. Other calls may come to wait for the
// login, so it ignores the cancellation of ctx. It keeps the deadline, which says how soon to leave a hung node.
func (s *sessionCache) start(ctx context.Context, c *Client) *login {
	if l := s.running[c.routing]; l != nil {
		return l
	}
	l := &login{done: make(chan struct{})}
	s.running[c.routing] = l
	deadline, limited := ctx.Deadline()
	go func() {
		defer close(l.done)
		ctx := context.Background()
		if limited {
			var cancel context.CancelFunc
			ctx, cancel = context.WithDeadline(ctx, deadline)
			defer cancel()
		}
		answer, err := s.logIn(ctx, c)

		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.running, c.routing)
		if l.err = err; err != nil {
			l.timedOut = limited && !time.Now().Before(deadline)
			return
		}
		l.token = string(answer.SessionToken)
		s.keep(l.token, answer.Expiration)
	}()
	return l
}

// keep stores a new session. The caller must hold mu.
func (s *sessionCache) keep(token string, expiration time.Time) {
	now := time.Now().Round(0)
	life := expiration.Sub(now)
	if life <= 0 { // This machine's clock is ahead, which must not cause a login for every call.
		life = 5 * time.Minute
	}
	s.current = token
	s.renewAt = now.Add(life * 3 / 4)
	s.expireAt = now.Add(life - min(life/10, time.Minute))
}
