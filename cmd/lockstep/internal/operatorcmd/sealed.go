package operatorcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/keyshares"
	"github.com/lockstep-kms/lockstep/internal/sharetext"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/transport"
)

// This file finds the sealed nodes among the addresses, so that a command about one node reaches the right one.

// sealSurvey is what the addresses say of themselves.
type sealSurvey struct {
	target kms.Member   // the first address, or if that is unsealed, the first that is sealed
	sealed []kms.Member // without the nodes that a failover left behind
	silent []string     // addresses
	empty  []string     // addresses of nodes that have not joined yet
	cutOff []string     // names of members that a node cannot reach, and whose addresses were not asked
}

func (a commands) surveySeals(ctx context.Context, addrs []string) (s sealSurvey) {
	nodes := cli.AskEach(ctx, a.App, addrs, (*client.Client).Health)
	for i, h := range nodes {
		for _, p := range status.UnreachablePeers(h) {
			asked := func(o *client.Health) bool { return o == nil || o.Name == p.Name } // It may be the silent one.
			if !slices.ContainsFunc(nodes, asked) && !slices.Contains(s.cutOff, p.Name) {
				s.cutOff = append(s.cutOff, p.Name)
			}
		}

		m := kms.Member{APIAddr: addrs[i], Sealed: h == nil || h.Sealed}
		if h != nil {
			m.Name = h.Name
		} else {
			s.silent = append(s.silent, addrs[i])
		}
		if h != nil && !h.Initialized {
			s.empty = append(s.empty, addrs[i])
		}
		waits := h != nil && h.Initialized && h.Sealed && !status.IsQuarantined(h)
		if waits {
			s.sealed = append(s.sealed, m)
		}
		if i == 0 || waits && !s.target.Sealed {
			s.target = m
		}
	}
	return s
}

// connectToTarget returns a client whose first address is the target, which may be c itself.
func (a commands) connectToTarget(c *client.Client, s sealSurvey) (*client.Client, error) {
	if s.target.APIAddr == a.Addrs()[0] {
		return c, nil
	}
	return a.ConnectTo([]string{s.target.APIAddr})
}

// unsealOne is 'operator unseal' without --cluster.
func (a commands) unsealOne(ctx context.Context, c *client.Client, r client.UnsealRequest, args []string) error {
	s := a.surveySeals(ctx, a.Addrs())
	to, err := a.connectToTarget(c, s)
	if err != nil {
		return err
	}
	if to != c && a.CanAsk() {
		a.Say("The share goes to " + s.target.Name + ", which is sealed.")
	}
	given, err := keyshares.ReadText(a.App, args)
	if err != nil {
		return err
	}
	shares, err := keyshares.Parse(given)
	if err != nil {
		return err
	}
	result := unsealResult{Node: s.target.Name}
	if s.target.Sealed {
		done := a.PrintIfSlow(keyshares.SlowUnseal)
		result.UnsealAnswer, err = keyshares.Submit(ctx, to, r, shares)
		done()
	} else {
		err = a.checkShares(ctx, to, r, shares, sharetext.HasCommentedShare(string(given)), &result)
	}
	if err != nil {
		return err
	}
	if !s.target.Sealed {
		a.Remark(s.target.Name + " is already unsealed. With --cluster, that node passes the shares on to sealed " +
			"nodes.")
	}
	for _, m := range slices.DeleteFunc(s.sealed, func(m kms.Member) bool { return m == s.target }) {
		result.StillSealed = append(result.StillSealed, m.Name)
	}
	s.silent = slices.DeleteFunc(s.silent, func(addr string) bool { return addr == s.target.APIAddr })
	a.remarkUnreached(s)
	return a.Print(result, result.print)
}

// checkShares submits every share to an unsealed node, which only verifies it. It returns the first error.
func (a commands) checkShares(ctx context.Context, c *client.Client, r client.UnsealRequest,
	shares []kms.SensitiveString, hasCommented bool, result *unsealResult) (first error) {
	// The saved output of init has other words too.
	isOther := func(word kms.SensitiveString) bool { return !sharetext.MayBeShare(string(word)) }
	if likely := slices.DeleteFunc(slices.Clone(shares), isOther); len(likely) > 0 {
		shares = likely
	} else {
		shares = shares[:1] // The node says what is wrong with it.
	}

	var verdicts []string
	for i, share := range shares {
		answer, err := keyshares.Submit(ctx, c, r, shares[i:i+1])
		if err != nil {
			first = cmp.Or(first, err)
			verdicts = append(verdicts, fmt.Sprintf("Entry %d failed: %s", i+1, kms.AsError(err).Message))
			if code := kms.CodeOf(err); !strings.Contains(string(code), "share") {
				break
			}
			continue
		}

		number := sharetext.Number(string(share))
		result.UnsealAnswer, result.ValidShares = answer, append(result.ValidShares, number)
		verdicts = append(verdicts, fmt.Sprintf("Entry %d is share %d, and is valid.", i+1, number))
	}

	if first == nil && hasCommented {
		first = errors.New("a key share after a # is a comment, and was not checked: remove the # or the share")
	}
	if first != nil && (len(shares) > 1 || hasCommented) {
		for _, verdict := range verdicts {
			a.Say(verdict)
		}
		if rest := len(shares) - len(verdicts); rest > 0 {
			a.Say("Not checked: " + text.Count(rest, "entry") + ".")
		}
	}
	return first
}

// remarkUnreached names the nodes that could not take shares.
func (a commands) remarkUnreached(s sealSurvey) {
	for _, addr := range s.silent {
		a.Warn(text.ShellWord(addr) + " is not responding, so it may be sealed.")
	}
	for _, name := range s.cutOff {
		a.Warn(name + " cannot be reached by the other nodes, so it may be sealed. Run 'lockstep doctor'.")
	}
	for _, addr := range s.empty {
		a.Warn(text.ShellWord(addr) + " has not joined the cluster yet. Unseal it after it has joined.")
	}
}

// stillSealed returns the nodes that are still sealed after a few seconds. It waits only briefly for nodes that are not
// known to have got enough shares. It asks the nodes too, because the leader misses a restart of one that it cannot
// reach.
func (a commands) stillSealed(ctx context.Context, c *client.Client, enough bool) (sealed []kms.Member) {
	addrs := slices.Clone(a.Addrs())
	var members []kms.Member
	if a.HasIdentity() {
		members = awaitMembersUnsealed(ctx, c)
	}

	for _, m := range members {
		if m.Sealed {
			sealed = append(sealed, m)
		} else if !m.Healthy && m.APIAddr != "" && !slices.Contains(addrs, m.APIAddr) {
			addrs = append(addrs, m.APIAddr)
		}
	}

	limit := stillSealedWait
	if len(sealed) > 0 {
		limit = 0
	} else if !enough {
		limit /= 5
	}

	for _, m := range a.awaitUnsealed(ctx, addrs, limit) {
		same := func(known kms.Member) bool { return known.Name == m.Name }
		removed := len(members) > 0 && !slices.ContainsFunc(members, same)
		if !removed && !slices.ContainsFunc(sealed, same) {
			sealed = append(sealed, m)
		}
	}
	return sealed
}

// awaitUnsealed returns the nodes at these addresses that are still sealed when the time is up.
func (a commands) awaitUnsealed(ctx context.Context, addrs []string, limit time.Duration) []kms.Member {
	patience, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		sealed := a.surveySeals(ctx, addrs).sealed
		if len(sealed) == 0 || !transport.Pause(patience, stillSealedWait/20) {
			return sealed
		}
	}
}

// awaitMembersUnsealed returns the members once none is sealed, or after a few seconds. It returns nil if the caller
// may not list them.
func awaitMembersUnsealed(ctx context.Context, c *client.Client) (members []kms.Member) {
	ctx, cancel := context.WithTimeout(ctx, stillSealedWait)
	defer cancel()

	for {
		answer, err := c.Members(ctx)
		switch {
		case err == nil:
			members = answer.Members
			if !slices.ContainsFunc(members, func(m kms.Member) bool { return m.Sealed }) {
				return members
			}
		case ctx.Err() == nil && kms.CodeOf(err).Class() != kms.ClassUnavailable:
			return nil
		}

		if !transport.Pause(ctx, stillSealedWait/20) {
			return members
		}
	}
}
