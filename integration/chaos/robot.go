package chaos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/cluster/consensus"
	"github.com/lockstep-kms/lockstep/server/offline"
	"github.com/lockstep-kms/lockstep/transport"
)

// advice is a node's message together with the robot's reaction to it.
//
// The robot simulates an on-call operator who does not know which faults are active. It reads the nodes' messages and
// follows them literally, even while faults continue. Destructive advice therefore shows up as lost data. Missing
// advice shows up as a cluster that stays down. For a bare reason such as "disk", the robot does what 'lockstep status'
// advises. Before the robot works on a disk, it ends that disk's faults.

type advice struct {
	name   string
	words  *regexp.Regexp
	follow func(r *run, n *node, match []string) error
}

// advices are matched, in this order, against "REASON: WARNING" from a node's health, or against the final output of a
// node that has exited.
var advices = []*advice{
	{"install-release", regexp.MustCompile(`install release \d+ or later|is not known to this release`), func(r *run, n *node, _ []string) error {
		return r.setRelease(n, false)
	}},
	{"move-away", regexp.MustCompile(`[mM]ove (it|(its|the) (data )?directory) away and keep it`), moveAway},
	{"allow", regexp.MustCompile(`'lockstep operator allow (\S+)(?: --key (\S+))?'`), allow},
	{"recover", regexp.MustCompile(`'lockstep operator recover`), recoverCluster},
	{"restart", regexp.MustCompile(`^disk: `), func(r *run, n *node, _ []string) error {
		return r.beginShutdown(n, Stop)
	}},
}

const (
	adviceDelay  = 2 * time.Second // Advice must persist this long before the robot follows it.
	restartPause = time.Second     // delay before a service manager restarts a node that exited by itself
)

// superviseNodes starts the nodes that should be running and follows their advice.
func (r *run) superviseNodes() error {
	for _, n := range r.members() {
		var err error
		switch down, why := n.Down(); {
		case n.panicError(why) != nil:
			err = n.panicError(why)
		case n.keptDown:
		case !down:
			if h := n.health.Load(); h != nil {
				err = r.followAdvice(n, h.Reason+": "+h.Warning, adviceDelay)
			}
		case why == "":
			err = r.start(n)
		case r.now()-n.startedAt > restartPause:
			r.tracef("%s has ended: %s", n.name, why)
			err = errors.Join(r.followAdvice(n, why, 0), r.start(n))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *run) followAdvice(n *node, says string, after time.Duration) error {
	if r.schedule.Consensus {
		if err := r.checkQuarantine(n); err != nil || r.reversion != nil {
			return err
		}
	}

	if strings.Contains(says, "node "+n.name+" was removed;") && n.removals.Load() == 0 {
		r.recordMisreport("no call to remove %s can have taken effect, and it says: %s", n.name, says)
	}
	if strings.Contains(says, consensus.DoubtDataLost.String()) && !n.wasSetBack {
		r.recordMisreport("nobody has damaged the data directory of %s, and it says: %s", n.name, says)
	}
	if n.leftBehind { // The way back is taken for all such nodes together, in healAll.
		return nil
	}
	for _, a := range advices {
		match := a.words.FindStringSubmatch(says)
		if match == nil {
			continue
		}
		if n.advice != a {
			n.advice, n.advisedSince = a, r.now()
		}
		if r.now()-n.advisedSince < after {
			return nil
		}
		n.advice = nil
		r.tracef("robot: %s, since %s says: %s", a.name, n.name, says)
		r.count("advice " + a.name)
		return a.follow(r, n, match)
	}
	n.advice = nil
	return nil
}

// moveAway deletes the directory instead of keeping it. As long as a majority has its data, the directory should never
// be needed again.
func moveAway(r *run, n *node, _ []string) error {
	if !r.lostNodes[n] {
		return fmt.Errorf("%s wants its directory moved away, although nobody has damaged it%s", n.name, r.describe())
	}
	return errors.Join(n.Disk(DiskHealthy), r.halt(Stop, n), r.copySavedStates(n), os.RemoveAll(n.dataDir()))
}

func allow(r *run, n *node, match []string) error {
	if n.leaving {
		return nil
	}
	if r.schedule.Consensus {
		return allowBareNode(r, n, match[2])
	}
	return r.callInBackground("allow", func(ctx context.Context, c *client.Client) error {
		return c.AllowMember(ctx, &kms.AllowMemberRequest{Name: match[1], Key: match[2]})
	})
}

// recoverCluster follows docs/operations/recovery.md.
func recoverCluster(r *run, n *node, _ []string) error {
	if len(r.lostNodes) <= r.schedule.Nodes/2 {
		return fmt.Errorf("%s asks for a recovery, although a majority has its data%s", n.name, r.describe())
	}
	members := r.members()
	for _, n := range members {
		if err := n.Disk(DiskHealthy); err != nil {
			return err
		}
	}
	if err := r.halt(Stop, members...); err != nil {
		return err
	}
	var latest *node
	var furthest []uint64
	for _, n := range members {
		kept, found, err := offline.Recover(n.dataDir(), false)
		if far := []uint64{found.Epoch, found.Term, kept.Last}; err == nil && slices.Compare(far, furthest) > 0 {
			latest, furthest = n, far
		}
	}
	if latest == nil {
		return errors.New("no data directory can be recovered")
	}
	_, _, err := offline.Recover(latest.dataDir(), true)
	return errors.Join(err, r.wipe(slices.DeleteFunc(members, func(n *node) bool { return n == latest })))
}

// wipe empties the directories of a majority that is down. No further data loss is injected until the cluster has fully
// recovered.
func (r *run) wipe(nodes []*node) (err error) {
	for _, n := range r.nodes {
		r.lostNodes[n], n.image = true, nil
		n.wasSetBack = true
	}
	for _, n := range nodes {
		err = errors.Join(err, r.copySavedStates(n), os.RemoveAll(n.dataDir()))
	}
	return err
}

// watch polls a node's health and submits key shares whenever the node is sealed.
func (r *run) watch(ctx context.Context, n *node) {
	sealedFor := 0 // polls
	for wait := time.Duration(0); transport.Pause(ctx, wait); {
		wait = 2 * pollInterval
		if !n.member.Load() {
			continue
		}
		h, err := r.askHealth(ctx, n)
		if was := n.health.Swap(h); err != nil {
			continue
		} else if was == nil || was.Reason != h.Reason || was.Warning != h.Warning {
			r.tracef("%s is %s; %s", n.name, cmp.Or(h.Reason, "well"), h.Warning)
		}
		r.withLock(func(history *check.History) {
			if h.Level != nil {
				r.level = max(r.level, h.Level.Taken)
			}
			if r.level > r.schedule.firstLevel() && history.LevelTakenAt == 0 {
				history.LevelTakenAt = r.now()
			}
			if h.Reason == "digest_split" || strings.Contains(h.Warning, "differs from the majority's") {
				history.DivergenceWarnings = append(history.DivergenceWarnings, n.name+": "+h.Warning)
			}
		})
		if !h.Initialized || !h.Sealed || h.LeaderName == "" {
			sealedFor = 0
			continue
		}
		sealedFor++
		if r.settings["auto-unseal"] == "" || sealedFor > 3 { // The provider gets the first chance.
			if _, err := r.unseal(ctx, n); err == nil {
				r.count("advice unseal")
				wait = pollInterval
			}
		}
	}
}

func (r *run) askHealth(ctx context.Context, n *node) (*client.Health, error) {
	if r.schedule.Consensus {
		return r.bareHealth(n)
	}
	return n.anonymousClient.Health(ctx)
}

func (r *run) isAtNewestLevel() (taken bool) {
	r.withLock(func(*check.History) { taken = r.level >= level.Newest })
	return taken
}

// healAll ends all faults and waits until the cluster has fully recovered: every member serves, votes and is up to
// date.
func (r *run) healAll() error {
	r.tracef("all faults end")
	r.endDuties(r.now(), anyDuty)
	if err := errors.Join(r.repair(), r.superviseNodes()); err != nil {
		return err
	}
	recovery := r.recoverServers
	if r.schedule.Consensus {
		recovery = r.recoverBareNodes
	}
	if err := recovery(); err != nil {
		return err
	}
	r.tracef("the cluster is whole")
	clear(r.lostNodes)
	if !slices.ContainsFunc(r.nodes, func(n *node) bool { return n.image != nil && !n.imageKnownStale }) {
		return nil
	}
	for _, n := range r.nodes {
		n.imageKnownStale = true
	}
	return r.runFor(progressExchangeTime)
}

func (r *run) recoverServers() error {
	if err := r.takeBackOldSite(); err != nil {
		return err
	}
	begin := r.now()
	if err := r.retryUntilOK("coming back", r.asRoot(r.checkRecovered)); err != nil {
		return err
	}
	r.sites.calm, r.sites.wholeAt = true, begin
	return r.retryUntilOK("doctor", r.checkDoctor)
}

// progressExchangeTime is how long nodes need to exchange and store their progress.
const progressExchangeTime = 2500 * time.Millisecond

func (r *run) allServe(context.Context) error {
	for _, n := range r.members() {
		if h := n.health.Load(); !n.leaving && (h == nil || h.Reason != "") {
			return fmt.Errorf("%s is not well", n.name)
		}
	}
	return nil
}

func (r *run) checkRecovered(ctx context.Context) error {
	if r.pendingActions.Load() > 0 {
		return errors.New("the operator still waits for an answer")
	}
	if err := r.allServe(ctx); err != nil {
		return errors.Join(r.checkRootKey(ctx), err)
	}
	if err := r.allVote(ctx); err != nil {
		return err
	}
	if err := r.users.syncAllMembers(ctx); err != nil {
		return err
	}
	return r.allVote(ctx) // Check again now that the leader has fresh reports.
}

// allVote checks that every member is healthy and votes as intended. It also completes promotions and removals that the
// operator has started.
func (r *run) allVote(ctx context.Context) error {
	c := r.users.root.clientFor(r.nodesByNumber[0])
	a, err := c.Members(ctx)
	if err != nil {
		return err
	}
	if r.hasSites() {
		return r.checkSiteVotes(ctx, a.Members)
	}
	for _, n := range r.members() {
		i := slices.IndexFunc(a.Members, func(m kms.Member) bool { return m.Name == n.name })
		switch {
		case n.leaving:
		case i < 0:
			return fmt.Errorf("%s is no member", n.name)
		case a.Members[i].Demoted:
			if n.demotions.Load() == 0 {
				r.recordMisreport("no call to demote %s can have taken effect, and it is demoted", n.name)
			}
			r.count("advice promote")
			return errors.Join(fmt.Errorf("%s is demoted", n.name), c.PromoteMember(ctx, &kms.MemberRequest{Name: n.name}))
		case !a.Members[i].Healthy || a.Members[i].Voter == n.replica:
			return fmt.Errorf("the member is %+v", a.Members[i])
		}
	}
	if n := r.spare(); n.leaving && n.member.Load() {
		if err := removeMember(ctx, c, n); err != nil {
			return err
		}
		n.member.Store(false)
		return r.halt(Stop, n)
	}
	return nil
}
