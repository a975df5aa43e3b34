package backup

import (
	"context"
	"io/fs"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/backup/store"
	"github.com/lockstep-kms/lockstep/server/backup/store/s3test"
)

// bucketError returns what a real Bucket makes of a refusal with the status 403.
func bucketError(t *testing.T, code string) error {
	s := s3test.Start(t)
	s.Intercept(func(w http.ResponseWriter, _ *http.Request) bool {
		http.Error(w, "<Error><Code>"+code+"</Code></Error>", http.StatusForbidden)
		return true
	})
	b, err := store.NewBucket(store.Scheme+s3test.Bucket, s.Getenv)
	if err != nil {
		t.Fatal(err)
	}
	return b.Remove(t.Context(), "file")
}

// coldStore refuses to open the backups that are older than a lifecycle rule allows, and can refuse deletions.
type coldStore struct {
	store.Directory
	after           time.Duration
	opens, deletion error
	refused         int
}

func (s *coldStore) Open(ctx context.Context, name string) (store.Content, error) {
	if n, _ := archive.ParseName(name); s.opens != nil && time.Since(n.Made) > s.after {
		s.refused++
		return nil, s.opens
	}
	return s.Directory.Open(ctx, name)
}

func (s *coldStore) Purge(ctx context.Context, name string) error {
	if s.deletion != nil {
		return s.deletion
	}
	return s.Directory.Purge(ctx, name)
}

// restart starts the node anew, so that it has read no manifest.
func (c *site) restart(n *node, at *coldStore) *node {
	n = c.node("a", true, n.Keeper.MarksFile)
	n.Store = at
	return n
}

func TestArchivedBackupsExpire(t *testing.T) {
	archived := bucketError(t, "InvalidObjectState")
	onSite(t, func(c *site) {
		at := &coldStore{Directory: store.Directory{Path: c.dir}, after: 36 * time.Hour, opens: archived}
		n := c.node("a", true, "")
		for range 8 {
			n = c.restart(n, at)
			c.days(1, n)
			if got := n.State().Trouble; got != "" {
				c.Fatalf("got the trouble %q, want none", got)
			}
		}
		c.count(3)

		at.refused = 0
		c.after(relistInterval, n)
		if at.refused > 0 {
			c.Errorf("got %d further reads of archived backups, want none", at.refused)
		}
	})
}

func TestNothingIsLostBeforeTheFirstCommand(t *testing.T) {
	n := archive.Name{Epoch: 1, Made: time.Now().Add(-time.Hour)}
	if mayBeAhead(n, 1, marks{}, []span{{Epoch: 1, From: 1, To: time.Now().UnixMilli()}}) {
		t.Error("got a doubt about a backup that is dated before the cluster's first command, want none")
	}
}

func TestArchivedBackupsStayWhileOthersAreInDoubt(t *testing.T) {
	archived := bucketError(t, "InvalidObjectState")
	onSite(t, func(c *site) {
		n := c.node("a", true, "")
		c.days(2, n)
		honest := n.newest.String()
		file, lost := c.lose(1)

		at := &coldStore{Directory: store.Directory{Path: c.dir}, after: 20 * time.Hour, opens: archived}
		n = c.restart(n, at)
		c.after(0, n)
		c.days(5, n)
		c.ahead(n, file)
		if events := strings.Join(n.told, ", "); strings.Contains(events, EventRemoved) {
			c.Fatalf("got %s, want no deletion while a backup is ahead", events)
		}

		n.Keeper.AfterMerge(c.Context(), lost, true)
		n = c.restart(n, at)
		c.days(2, n)
		if c.has(honest) || c.has(file) || n.State().Trouble != "" {
			c.Errorf("got %q and %+v after the merge, want no expired backup", made(c.T, c.dir), n.State())
		}
	})
}

func TestArchivedBackupThatIsAheadStays(t *testing.T) {
	archived := bucketError(t, "InvalidObjectState")
	for _, seenBefore := range []bool{true, false} {
		onSite(t, func(c *site) {
			file, _ := c.lose(1)
			n := c.node("a", true, "")
			if seenBefore {
				c.after(0, n)
			} else {
				pass(48 * time.Hour)
			}

			at := &coldStore{Directory: store.Directory{Path: c.dir}, after: 20 * time.Hour, opens: archived}
			n = c.restart(n, at)
			c.days(6, n)
			if got := n.State().Trouble; !c.has(file) || !strings.Contains(got, "storage class") {
				c.Fatalf("seen %v: got %q and %q, want %s and advice", seenBefore, made(c.T, c.dir), got, file)
			}

			at.opens = nil // The operator follows the advice.
			c.after(relistInterval, n)
			c.ahead(n, file)
		})
	}
}

func TestAMergeDoesNotSettleAnArchivedBackupOfAnotherHistory(t *testing.T) {
	archived := bucketError(t, "InvalidObjectState")
	onSite(t, func(c *site) {
		image := c.state.View()
		first, _ := c.lose(1)
		pass(48 * time.Hour)
		at := &coldStore{Directory: store.Directory{Path: c.dir}, after: 20 * time.Hour, opens: archived}
		c.days(1, c.restart(c.node("a", true, ""), at))
		second := c.state.View()
		c.boot(image)

		n := c.restart(c.node("a", true, ""), at)
		c.write(1)
		c.after(0, n)
		n.Keeper.AfterMerge(c.Context(), second, true)
		c.days(6, n)
		if !c.has(first) {
			c.Errorf("got %q, want %s, which was never merged", made(c.T, c.dir), first)
		}
	})
}

func TestDeniedDeletionIsRemindedOfAfterADay(t *testing.T) {
	for denial, reminds := range map[error]bool{fs.ErrPermission: true, bucketError(t, "AccessDenied"): true,
		bucketError(t, "RetentionPolicyNotMet"): false, store.ErrVersionRemains: false} {
		onSite(t, func(c *site) {
			at := &coldStore{Directory: store.Directory{Path: c.dir}, deletion: denial}
			n := c.restart(c.node("a", true, ""), at)
			want := func(when string, want bool) {
				if got := n.State().DeletionDenied; got != want {
					c.Errorf("%v, %s: got the reminder %v, want %v", denial, when, got, want)
				}
			}

			c.days(4, n)
			want("at the first denial", false)
			pass(24 * time.Hour)
			want("without a second attempt", false)
			c.days(1, n)
			want("a day later", reminds)
			at.deletion = nil
			c.days(1, n)
			want("with the permission", false)
		})
	}
}
