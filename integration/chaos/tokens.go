package chaos

import (
	"context"
	"errors"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/kms"
)

// sometimesRestoreTokens ends some schedules with restoreTokens, so that it starts from many different histories.
func sometimesRestoreTokens(s Schedule) Schedule {
	rng := newRand(s.Seed, 61)
	if !s.Upgrade && rng.IntN(8) == 0 {
		s.Steps = append(s.Steps, Step{Action: "restore-tokens", Node: 1, Amount: 1 + rng.IntN(2)})
	}
	return s
}

// tokenTrial follows the stored tokens of one role through restores.
type tokenTrial struct {
	*run
	node        *node
	role        string
	secretID    identity
	kept, ended []string
	heir        *right // see addHeir; nil in most trials
}

// restoreTokens backs up and restores the given number of times, into the running cluster or into empty nodes. Exactly
// the tokens that were valid in the backup must then be valid, at every node.
func restoreTokens(r *run, _ *node, rounds int) error {
	if err := r.withUsersPaused(r.healAll); err != nil {
		return err
	}
	t := &tokenTrial{run: r, node: r.members()[0], role: "tokens-" + r.users.uniqueString()}
	if err := errors.Join(r.users.addAppRole(t.role, 0), r.users.setUp(newSecretID(t.role, &t.secretID))); err != nil {
		return err
	}
	if r.schedule.suspends() {
		if err := r.retryUntilOK("suspending a secret id", t.addSuspendedToken); err != nil {
			return err
		}
	}
	if r.schedule.suspends() && r.isAtNewestLevel() {
		if err := t.addHeir(); err != nil {
			return err
		}
	}
	for range rounds {
		if err := r.retryUntilOK("logging in around a backup", t.logInAroundBackup); err != nil {
			return err
		}
		if err := pick(r.rng, rollBack, loseAll)(r, t.node, 0); err != nil {
			return err
		}
		if err := errors.Join(t.expect(t.kept, true), t.expect(t.ended, false)); err != nil {
			return err
		}
		if t.heir == nil {
			continue
		}
		if err := r.retryUntilOK("encrypting as a namesake", t.expectHeirDenied); err != nil {
			return err
		}
	}
	return nil
}

func (t *tokenTrial) logInAroundBackup(ctx context.Context) error {
	kept, err := t.users.logIn(ctx, t.node, t.role, t.secretID.secret)
	if err != nil {
		return err
	}
	op := check.Op{Verb: check.Backup, Value: "backup " + t.users.uniqueString()}
	b := &savedBackup{name: op.Value, startedAt: t.now()}
	err = t.callOnce(t.node, &op, func(o ...client.Option) (err error) {
		b.File, err = t.fetchBackup(ctx, t.node, o...)
		return err
	})
	if err != nil {
		return err
	}
	t.withLock(func(*check.History) { t.backups = append(t.backups, b) })
	later, err := t.users.logIn(ctx, t.node, t.role, t.secretID.secret)
	if err == nil {
		t.kept = append(t.kept, kept)
		t.ended = append(t.ended, later)
	}
	return err
}

func (t *tokenTrial) expect(tokens []string, valid bool) error {
	return t.retryUntilOK("renewing tokens", func(ctx context.Context) error {
		for _, n := range t.members() {
			for i, token := range tokens {
				_, err := t.users.callVault(ctx, n, "token/renew-self", token, "")
				if err != nil && kms.CodeOf(err) != kms.CodeUnauthenticated {
					return err
				}
				t.count("call token-after-restore")
				if valid != (err == nil) {
					t.recordMisreport("token %d (valid in the backup: %t) is renewed at %s: %v", i, valid, n.name, err)
				}
			}
		}
		return nil
	})
}
