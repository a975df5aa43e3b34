package backup

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/memory"
)

// Every node holds an uploaded backup in memory, and must apply whatever is committed. So a backup that one node cannot
// hold is refused before it reaches the log.

const (
	maxBudgetAge  = 10 * time.Minute
	askAgainAfter = 10 * time.Second // if a member did not respond
	maxIdleUpload = 15 * time.Minute // while the node is short of memory
	freeingTime   = 30 * time.Second // A node holds a dropped upload until it has finished its current snapshot.

	maxClaimed = maxStagedParts * ceremony.StagedBytes // keeps a caller's sizes from overflowing
)

// budgets holds the members' memory, by name, as it was measured for one upload.
type budgets struct {
	stage   string
	expires time.Time
	members map[string]memory.Budget
}

// discountUpload corrects a later measurement. That includes the upload's buffers, which the estimate adds again.
func (b *budgets) discountUpload(later map[string]memory.Budget) {
	for name, now := range later {
		if before, ok := b.members[name]; ok {
			now.Used = min(now.Used, before.Used)
			later[name] = now
		}
	}
}

// demand is what an operation adds to the memory of each node.
type demand struct {
	fsm.Size
	added   int64 // the bytes that a merge stores while the nodes still hold the backup
	drill   bool
	unseal  bool // The question is whether a node can be unsealed with the state, once it has replaced its own.
	first   bool // Nothing is uploaded yet.
	partial bool // The size is only that of the parts so far.
}

func demandOfPart(q *ceremony.StageSnapshotRequest) demand {
	end := int64(q.Part)*ceremony.StagedBytes + int64(len(q.Data))
	size := fsm.Size{Bytes: max(end, min(q.Size, maxClaimed)), Records: max(0, min(q.Records, maxClaimed))}
	return demand{Size: size, drill: q.Drill, first: q.Part == 0, partial: q.Size < end}
}

// checkMemoryToOpen checks an uploaded backup by its manifest, because the client need not have announced its size.
func (k *Keeper) checkMemoryToOpen(ctx context.Context, q *ceremony.RestoreSnapshotRequest, added int64) error {
	m, err := archive.ManifestOf(q.Proof)
	if err != nil {
		return notWholeError(err)
	}

	size := fsm.Size{Bytes: int64(min(m.Size, maxClaimed)), Records: int64(min(m.Records, maxClaimed))}
	return k.checkMemory(ctx, q.Stage, demand{Size: size, added: added})
}

// checkMemoryToUnseal checks a backup whose records were read. A manifest does not say how much of it is policies.
func (k *Keeper) checkMemoryToUnseal(ctx context.Context, stage string, s *stagedBackup) error {
	size := fsm.Size{Bytes: int64(s.manifest.Size), Records: int64(s.manifest.Records), Decrypted: s.decrypted}
	return k.checkMemory(ctx, stage, demand{Size: size, unseal: true})
}

// checkMemoryToDecrypt checks that this node, which alone compares a backup, can hold its policies decrypted.
func (k *Keeper) checkMemoryToDecrypt(ctx context.Context, stage string, decrypted int64) error {
	room := memory.Allowance{Catalogs: 1}
	if room.Fits(fsm.Load{Own: fsm.Size{Decrypted: decrypted}}) {
		return nil
	}

	k.dropStage(ctx, stage)
	return demand{}.refusal([]string{k.Name}, room.Limit())
}

// checkMemory returns an error, and drops the upload, if a member lacks the memory for it.
func (k *Keeper) checkMemory(ctx context.Context, stage string, d demand) error {
	if k.Budgets == nil || d.Bytes <= memory.SmallBackup {
		return nil
	}

	known := k.budgets.Load()
	if known != nil && known.stage == stage && time.Now().Before(known.expires) {
		if short, _ := d.shortage(known.members); len(short) == 0 {
			return nil
		}
	}

	ctx = context.WithoutCancel(ctx) // Otherwise the other parts could get a list without the other members.
	members, complete := k.Budgets(ctx)
	if known != nil && known.stage == stage && time.Since(known.expires) < time.Minute {
		known.discountUpload(members)
	}

	lifetime := askAgainAfter
	if complete {
		lifetime = maxBudgetAge
	}
	k.budgets.Store(&budgets{stage: stage, members: members, expires: time.Now().Add(lifetime)})

	nodes, limit := d.shortage(members)
	if len(nodes) == 0 {
		return nil
	}

	busy := slices.ContainsFunc(nodes, func(name string) bool { return members[name].Busy })
	if d.first && busy && k.LogNow()-k.FSM.View().BroughtAt() < freeingTime.Milliseconds() {
		return kms.Errorf(kms.CodeThrottled, "The nodes are still freeing the memory of the previous backup. Try "+
			"again in a few seconds.").RetryIn(2 * time.Second)
	}

	k.dropStage(ctx, stage)
	return d.refusal(nodes, limit)
}

// shortage returns the members that lack memory, and a limit that is enough for all of them.
func (d demand) shortage(members map[string]memory.Budget) (short []string, enough int64) {
	for _, name := range slices.Sorted(maps.Keys(members)) {
		if limit := d.limitFor(members[name]); limit > 0 {
			short = append(short, name)
			enough = max(enough, limit)
		}
	}
	return short, enough
}

func (d demand) limitFor(b memory.Budget) int64 {
	b.Used += d.added
	switch {
	case d.drill:
		return b.LimitToDrill(d.Size)
	case d.unseal:
		return b.LimitToUnseal(d.Size)
	}
	return b.LimitToRestore(d.Size)
}

func (d demand) refusal(nodes []string, limit int64) *kms.Error {
	what, settings, note := "This backup needs", "MemoryMax= or --memory", ""
	if d.drill {
		what = "A drill of this backup needs"
		settings += ", and GOMEMLIMIT if it is set"
	}
	if d.partial {
		what = "The parts uploaded so far need"
		note = " A newer 'lockstep' command reports the amount for the whole backup."
	}

	return kms.Errorf(kms.CodeLimitExceeded, "%s a memory limit of %d MiB on %s %s. Nothing was changed. Raise the "+
		"limit (%s), and try again.%s",
		what, limit>>20, text.Plural(len(nodes), "node", "nodes"), strings.Join(nodes, ", "), settings, note)
}

// idleUploadBlocksWrites reports whether an interrupted command has left an upload that fills the memory.
func (k *Keeper) idleUploadBlocksWrites() bool {
	v := k.FSM.View()
	return v.StagedBytes() > memory.SmallBackup && k.LogNow()-v.StagedAt() > maxIdleUpload.Milliseconds() &&
		k.ShortOfMemory != nil && k.ShortOfMemory()
}
