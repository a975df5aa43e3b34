package chaos

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/kms"
)

// readSecret records the versions of a folder's secret. It also records and returns the newest value, or for a final
// read all values.
func (u *users) readSecret(ctx context.Context, n *node, f *folder, final bool) (values []string, _ error) {
	described := check.Op{Object: f.secret, Verb: check.Read, Final: final}
	live, err := u.describeSecret(ctx, n, f, &described)
	if !final {
		live = live[max(0, len(live)-1):]
	}
	for _, version := range live {
		// A node serves values under its lease, so they are only as fresh as the description has made it.
		op := check.Op{Object: f.secret, Verb: check.Read, Final: final, Node: n.name, Begin: described.Begin,
			Folder: check.FolderCall{Action: check.GetVersion, Version: version}}
		_, err := u.call(n, func(o ...client.Option) error {
			a, err := u.root.clientFor(n).GetSecret(ctx, &kms.GetSecretRequest{Name: f.secret, Version: version}, o...)
			if err == nil {
				op.Value = string(a.Value)
			}
			return err
		})
		op.Outcome = outcome(err)
		u.record(&op)
		if err != nil {
			return nil, err
		}
		u.count("folder value-read")
		values = append(values, op.Value)
	}
	return values, err
}

// describeSecret completes and records op, and returns the versions that have a value.
func (u *users) describeSecret(ctx context.Context, n *node, f *folder, op *check.Op) (live []int, _ error) {
	op.Folder.Action = check.DescribeSecret
	err := u.callOnce(n, op, func(o ...client.Option) error {
		a, err := u.root.clientFor(n).DescribeSecret(ctx, &kms.SecretRequest{Name: f.secret}, o...)
		if err != nil {
			return err
		}
		f.exists = true
		f.newest = 0
		for _, v := range a.Versions {
			f.newest = v.Version
			if !v.Destroyed && v.DeletedAt == nil { // Only a rejoin or an import deletes versions.
				live = append(live, v.Version)
			}
		}
		op.Value = fmt.Sprint(live)
		op.Folder.Settings = check.Settings{MaxVersions: a.MaxVersions, CASRequired: a.CASRequired}
		return nil
	})
	if codeOf(err) == kms.CodeNotFound {
		f.exists = false
		f.newest = 0
		return nil, nil
	}
	return live, err
}

func (u *users) describeMount(ctx context.Context, n *node, f *folder, which check.FolderAction) error {
	op := check.Op{Object: f.secret, Verb: check.Read, Final: true, Folder: check.FolderCall{Action: which}}
	err := u.callOnce(n, &op, func(o ...client.Option) error {
		a, err := u.root.clientFor(n).DescribeMount(ctx, &kms.MountRequest{Path: f.mountOf(which)}, o...)
		if err == nil {
			op.Folder.Settings = check.Settings{MaxVersions: a.MaxVersions, CASRequired: a.CASRequired,
				Transit: a.Type == kms.MountTransit, Version1: a.KVVersion == 1}
		}
		return err
	})
	if codeOf(err) == kms.CodeNotFound {
		return nil
	}
	return err
}

// readFolders reads each folder whole, at any member, once the users have stopped.
func (u *users) readFolders(ctx context.Context) error {
	all := map[string][]string{}
	for _, f := range append([]*folder{u.ownedFolder}, u.folders...) {
		n := pick(u.rng, u.members()...)
		values, err := u.readSecret(ctx, n, f, true)
		err = errors.Join(err, u.describeMount(ctx, n, f, check.DescribeOuter),
			u.describeMount(ctx, n, f, check.DescribeInner))
		if err != nil {
			return err
		}
		all[f.secret] = values
	}
	u.withLock(func(h *check.History) { h.FinalValues = all })
	return nil
}

// lackingSecrets returns the secrets in which readFolders has missed a value.
func (u *users) lackingSecrets() (names []string) {
	u.withLock(func(h *check.History) {
		for _, put := range h.MissingValues() {
			names = append(names, put.Object)
		}
	})
	slices.Sort(names)
	return slices.Compact(names)
}
