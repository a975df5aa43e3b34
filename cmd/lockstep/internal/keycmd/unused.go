package keycmd

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

// usageListing is the output of 'key list --usage' and 'key list --unused'.
type usageListing struct {
	Keys        []kms.FoundKey    `json:"keys"`
	Uncertain   map[string]string `json:"uncertain"` // why a key is left out although no use is known, by key id
	SilentNodes int               `json:"silent_nodes"`
}

// readUsage lists the keys as well as searching them, because a search omits those that the caller may not describe.
func readUsage(ctx context.Context, c *client.Client) (*usageListing, error) {
	l := &usageListing{Keys: []kms.FoundKey{}, Uncertain: map[string]string{}}
	list := &kms.ListRequest{Limit: 1000}
	for page, err := range cli.Pages(ctx, c, (*client.Client).ListKeys, list, &list.Marker,
		func(page *kms.ListKeysAnswer) string { return page.NextMarker }) {
		if err != nil {
			return nil, err
		}
		for _, k := range page.Keys {
			l.Uncertain[k.KeyID] = "kms:DescribeKey is denied or failed"
		}
	}
	search := &kms.SearchKeysRequest{Usage: true, Limit: 100}
	for page, err := range cli.Pages(ctx, c, (*client.Client).SearchKeys, search, &search.Marker,
		func(page *kms.SearchKeysAnswer) string { return page.NextMarker }) {
		if err != nil {
			return nil, err
		}
		l.Keys = append(l.Keys, page.Keys...)
		l.SilentNodes = max(l.SilentNodes, page.SilentNodes)
		for _, k := range page.Keys {
			delete(l.Uncertain, k.KeyID)
		}
	}
	return l, nil
}

// keepUnused keeps only the keys that are known to be unused since the given time.
func (l *usageListing) keepUnused(since time.Time) {
	l.Keys = slices.DeleteFunc(l.Keys, func(k kms.FoundKey) bool {
		switch spec, known := k.KeySpec.Spec(); {
		case k.LastUsedAt.After(since) || k.CreatedAt.After(since):
		case k.ProtectsSecrets:
			l.Uncertain[k.KeyID] = "secrets are encrypted under it"
		case l.SilentNodes > 0:
			l.Uncertain[k.KeyID] = "not all nodes reported their usage"
		case k.TrackedSince.IsZero():
			l.Uncertain[k.KeyID] = "its usage record is unreadable"
		case k.TrackedSince.After(since):
			l.Uncertain[k.KeyID] = "restored, recovered or down on " + k.TrackedSince.Format(time.DateOnly)
		case !known || spec.Asymmetric:
			l.Uncertain[k.KeyID] = "its public key may be in use offline"
		case strings.HasPrefix(k.KeyID, "mrk-"):
			l.Uncertain[k.KeyID] = "it may be in use in another region"
		default:
			return false
		}
		return true
	})
}

func (l *usageListing) table(w io.Writer) {
	cli.Row(w, "KEY ID", "ALIAS", "LAST USE", "STATE", "DESCRIPTION")
	cli.Spare(w, "DESCRIPTION", "STATE")
	for _, k := range l.Keys {
		var last any = "unknown"
		switch {
		case k.TrackedSince.IsZero():
		case !k.LastUsedAt.IsZero():
			last = k.LastUsedAt
		case l.SilentNodes == 0:
			last = "none since " + k.TrackedSince.Format(time.DateOnly)
		}
		cli.Row(w, k.KeyID, strings.Join(k.Aliases, ","), last, k.KeyState, k.Description)
	}
}

// listUsage prints the last use of all keys or, if unused is positive, of those that were not used for that long.
func (a commands) listUsage(ctx context.Context, unused time.Duration) error {
	since := time.Now().Add(-unused)
	c, err := a.Connect()
	if err != nil {
		return err
	}
	l, err := readUsage(ctx, c)
	if err != nil {
		return err
	}
	if unused > 0 {
		l.keepUnused(since)
	}
	if err := a.Print(l, l.table); err != nil {
		return err
	}
	if len(l.Uncertain) > 0 && !a.WantsJSON() {
		a.Say("These keys are not listed as unused, because they may still be in use:")
		for _, id := range slices.Sorted(maps.Keys(l.Uncertain)) {
			fmt.Fprintf(a.Err, "  %s  %s\n", cli.Cell(id), l.Uncertain[id])
		}
	}
	if l.SilentNodes > 0 {
		a.Say(fmt.Sprintf("Warning: usage is missing from %d of the nodes (unreachable or sealed). "+
			"Check 'lockstep status' and try again.", l.SilentNodes))
	}
	if len(l.Keys) > 0 {
		a.Remark("Usage records can be incomplete after a node crashes. Stored data may still need an unused key, " +
			"so disable the key for a trial period before you delete it.")
	}
	return nil
}
