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

// login is one login in progress. It belongs to no call, so that no call's cancellation or deadline fails the others.
type login struct {
	ctx    context.Context // ends once token and err are set
	finish context.CancelFunc
	token  string
	err    error

	hurriedUntil time.Time // the end of the latest additional attempt; guarded by sessionCache.mu
}

// token implements Config.Session.
func (s *sessionCache) token(ctx context.Context, c *Client, rejected string) (string, error) {
	token, l := s.tokenOrLogin(c, rejected)
	if l == nil {
		return token, nil
	}
	patience := time.NewTicker(max(c.timeLeft(ctx)/4, time.Millisecond))
	defer patience.Stop()
	for {
		select {
		case <-l.ctx.Done():
			return l.token, l.err
		case <-ctx.Done():
			return "", fmt.Errorf("logging in: %w", ctx.Err())
		case <-patience.C:
			s.hurry(c, l, c.timeLeft(ctx))
		}
	}
}

func (s *sessionCache) tokenOrLogin(c *Client, rejected string) (string, *login) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now().Round(0) // The monotonic clock stops while a machine is suspended.
	if s.current == rejected || !now.Before(s.expireAt) {
		s.current = ""
	}
	if s.current == "" {
		return "", s.start(c)
	}
	if now.After(s.renewAt) {
		s.renewAt = now.Add(renewalGap)
		s.start(c)
	}
	return s.current, nil
}

// start returns the running login of c, or starts one. The caller must hold mu.
func (s *sessionCache) start(c *Client) *login {
	if l := s.running[c.routing]; l != nil {
		return l
	}
	l := new(login)
	l.ctx, l.finish = context.WithCancel(context.Background())
	s.running[c.routing] = l
	go func() {
		answer, err := s.logIn(l.ctx, c)
		s.end(c, l, answer, err)
	}()
	return l
}

// hurry adds an attempt to l for a call that is running out of time, unless another call has done so. The limit makes
// that attempt leave a hung node sooner. Only its success counts.
func (s *sessionCache) hurry(c *Client, l *login, limit time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if limit <= 0 || time.Now().Before(l.hurriedUntil) {
		return
	}
	l.hurriedUntil = time.Now().Add(limit)
	go func() {
		ctx, cancel := context.WithTimeout(l.ctx, limit)
		defer cancel()
		if answer, err := s.logIn(ctx, c); err == nil {
			s.end(c, l, answer, nil)
		}
	}()
}

// end gives l its result, unless it has one.
func (s *sessionCache) end(c *Client, l *login, answer *kms.SessionAnswer, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l.ctx.Err() != nil {
		return
	}
	if l.err = err; err == nil {
		l.token = string(answer.SessionToken)
		s.keep(l.token, answer.Expiration)
	}
	delete(s.running, c.routing)
	l.finish()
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
