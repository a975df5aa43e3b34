package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/transport"
)

// folder is a secret inside two nested mounts; see check.FolderCall.
type folder struct {
	outer, inner, secret string
	key                  string // encrypts the secret's values

	// The users choose their next changes by what they last saw, so that most changes are accepted.
	exists, mounted bool
	newest          int
	// abandoned ends the changes. It is set after an unknown outcome, since each doubles the orders to be checked.
	abandoned bool
	// moved is the time of the version that a move from Vault brings. It is zero if the folder is part of no move.
	moved time.Time
}

func newFolder(name, key string) *folder {
	return &folder{outer: name, inner: name + "/app", secret: name + "/app/db", key: key}
}

// keepEditing changes one folder after another.
func (u *users) keepEditing(ctx context.Context, rng *rand.Rand) {
	for transport.Pause(ctx, time.Duration(20+rng.IntN(900))*time.Millisecond) {
		f := fromLast(u.folders, 0)
		if f == nil || f.abandoned || rng.IntN(10) == 0 {
			f = newFolder("team-"+u.uniqueString(), pick(rng, u.key, u.probeKey))
			if len(u.folders)%3 == 1 {
				f.moved = time.Now()
			}
			u.folders = append(u.folders, f)
		}
		u.editTwice(ctx, rng, f)
		_, _ = u.readSecret(ctx, u.pickHealthyNode(rng), f, false)
	}
}

// editTwice makes two changes, each at any node. They either race, or the second follows the first so closely that its
// node may not know of the first.
func (u *users) editTwice(ctx context.Context, rng *rand.Rand, f *folder) {
	var ops [2]check.Op
	var editors sync.WaitGroup
	race := rng.IntN(2) == 0
	actions := f.nextActions(rng)
	for _, i := range rng.Perm(len(ops)) {
		rng := forkRand(rng)
		editors.Go(func() { ops[i] = u.edit(ctx, rng, f, f.newCall(rng, actions[i])) })
		if !race {
			editors.Wait()
		}
	}
	editors.Wait()
	if race && ops[0].Node != ops[1].Node {
		u.count("folder race-at-two-nodes")
	}
	for _, o := range ops {
		f.abandoned = f.abandoned || o.Outcome == check.Unknown
		if a := o.Folder.Action; o.Outcome == check.Done && (a == check.MountInner || a == check.UnmountInner) {
			f.mounted = a == check.MountInner
		}
	}
}

// nextActions picks a write of the secret, and a change that bears on it.
func (f *folder) nextActions(rng *rand.Rand) [2]check.FolderAction {
	write := pick(rng, check.PutSecret, check.PutSecret, check.PutSecret, check.PutSecret, check.TuneSecret)
	tune := check.TuneOuter
	move := check.MountInner
	if f.mounted {
		tune = check.TuneInner
		move = check.UnmountInner
	}
	switch {
	case !f.moved.IsZero() && f.newest <= 1:
		return [...]check.FolderAction{pick(rng, check.ImportFirst, check.ImportFirst, check.HideFirst),
			pick(rng, check.HideFirst, check.HideFirst, check.UndeleteFirst, move, move, write, check.DestroyVersion)}
	case !f.exists:
		return [...]check.FolderAction{write, pick(rng, move, move, move, tune)}
	case rng.IntN(8) == 0:
		return [...]check.FolderAction{check.DestroySecret, pick(rng, move, write)}
	}
	return [...]check.FolderAction{write, pick(rng, tune, tune, check.PutSecret, check.PutSecret, check.DestroyVersion)}
}

func (f *folder) newCall(rng *rand.Rand, action check.FolderAction) check.FolderCall {
	c := check.FolderCall{Action: action}
	switch action {
	case check.PutSecret:
		c.Next = pick(rng, 0, f.newest+1)
	case check.DestroyVersion:
		c.Version = f.newest + 1 - rng.IntN(min(f.newest+1, 12)) // Numbers far below may lie in a gap.
	case check.TuneSecret: // Its limit is mostly below the mount's, so that a wrong mount destroys versions.
		c.Settings = check.Settings{MaxVersions: pick(rng, 0, 1, 1, 1, 2), CASRequired: rng.IntN(8) == 0}
	case check.TuneOuter, check.TuneInner, check.MountInner:
		c.Settings = check.Settings{MaxVersions: pick(rng, 0, 0, 1, 3, 4), CASRequired: rng.IntN(5) == 0}
	}
	if action == check.MountInner && rng.IntN(3) == 0 {
		c.Settings = check.Settings{Transit: true}
	} else if action == check.MountInner {
		c.Version1 = !f.moved.IsZero()
	}
	return c
}

// folderRefusals lists the errors that depend on the state of a folder.
var folderRefusals = []kms.Code{kms.CodeNotFound, kms.CodeAlreadyExists, kms.CodeInvalidState, kms.CodeValidation}

// edit makes a change, and records it.
func (u *users) edit(ctx context.Context, rng *rand.Rand, f *folder, call check.FolderCall) check.Op {
	op := check.Op{Verb: check.Edit, Folder: call}
	if call.Action == check.PutSecret {
		op.Value = fmt.Sprintf(`{"n":%s}`, u.uniqueString())
	}
	if call.Action == check.ImportFirst {
		op.Value = `{"from":"Vault"}`
	}
	code := codeOf(u.retryChange(ctx, rng, someAttempts, &op, u.folderChange(f, &op)))
	if op.Value != "" && code == kms.CodeNotFound {
		op.Outcome = check.Unknown // The node repeated the write, and its version was destroyed in between.
	} else if op.Outcome != check.Unknown && slices.Contains(folderRefusals, code) {
		op.Outcome = check.Refused
	}
	op.Object = f.secret
	u.record(&op)
	if op.Outcome == check.Done {
		u.count("folder " + string(call.Action))
	} else {
		u.count("folder change-" + string(op.Outcome))
	}
	return op
}

func (u *users) folderChange(f *folder, op *check.Op) change {
	call := op.Folder
	return func(ctx context.Context, c *client.Client, o ...client.Option) (err error) {
		switch call.Action {
		case check.PutSecret:
			err = u.putSecret(ctx, c, f, op, o)
		case check.ImportFirst:
			first := kms.ImportedSecretVersion{Version: 1, Value: kms.Sensitive(op.Value), CreatedAt: f.moved}
			_, err = c.ImportSecret(ctx, &kms.ImportSecretRequest{Name: f.secret, Follow: true, Source: "vault",
				Versions: []kms.ImportedSecretVersion{first}}, o...)
		case check.HideFirst:
			q := &kms.ImportSecretRequest{Name: f.secret, Follow: true, Source: "vault", Hide: []int{1}}
			_, err = c.ImportSecret(ctx, q, o...)
		case check.UndeleteFirst:
			err = c.UndeleteSecretVersions(ctx, &kms.SecretVersionsRequest{Name: f.secret, Versions: []int{1}}, o...)
		case check.TuneSecret:
			err = c.UpdateSecret(ctx, &kms.UpdateSecretRequest{Name: f.secret, MaxVersions: &call.MaxVersions,
				CASRequired: &call.CASRequired}, o...)
		case check.DestroyVersion:
			q := &kms.SecretVersionsRequest{Name: f.secret, Versions: []int{call.Version}}
			err = c.DestroySecretVersions(ctx, q, o...)
		case check.DestroySecret:
			err = c.DestroySecret(ctx, &kms.SecretRequest{Name: f.secret}, o...)
		case check.MountInner:
			q := &kms.CreateMountRequest{Path: f.inner, Type: kms.MountKV, MaxVersions: &call.MaxVersions,
				CASRequired: &call.CASRequired}
			if call.Transit {
				q.Type = kms.MountTransit
			}
			if call.Version1 {
				q.KVVersion = new(1)
			}
			_, err = c.CreateMount(ctx, q, o...)
		case check.UnmountInner:
			err = c.DeleteMount(ctx, &kms.MountRequest{Path: f.inner}, o...)
		default:
			_, err = c.UpdateMount(ctx, &kms.UpdateMountRequest{Path: f.mountOf(call.Action),
				MaxVersions: &call.MaxVersions, CASRequired: &call.CASRequired}, o...)
		}
		return err
	}
}

func (f *folder) mountOf(action check.FolderAction) string {
	if action == check.TuneOuter || action == check.DescribeOuter {
		return f.outer
	}
	return f.inner
}

func (u *users) putSecret(ctx context.Context, c *client.Client, f *folder, op *check.Op, o []client.Option) error {
	q := &kms.PutSecretRequest{Name: f.secret, Value: kms.Sensitive(op.Value), KeyID: f.key}
	if op.Folder.Next > 0 {
		q.CAS = new(op.Folder.Next - 1)
	}
	a, err := c.PutSecret(ctx, q, o...)
	if err != nil {
		return err
	}
	op.Folder.Version = a.Version.Version
	if q.CAS != nil {
		u.count("folder put-with-cas")
	}
	if len(a.Destroyed) > 0 {
		u.count("folder put-past-limit")
	}
	return nil
}
