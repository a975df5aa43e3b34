package integration

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/platform"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/config"
)

// unsyncable has the paths of the files that nodes inside the test process cannot sync.
var unsyncable sync.Map

// stuckSyncs has, by path, a channel whose closing a sync of that file waits for.
var stuckSyncs sync.Map

func init() {
	platform.Sync = func(f *os.File) error {
		if _, fails := unsyncable.Load(f.Name()); fails {
			return syscall.EIO
		}
		if repaired, hangs := stuckSyncs.Load(f.Name()); hangs {
			<-repaired.(chan struct{})
		}
		return f.Sync()
	}
}

func TestAuditFileCannotBeSynced(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Sealed: true})
	for _, n := range c.Nodes {
		unsyncable.Store(n.Config.Audit.File, true)
	}
	c.Unseal()
	unsyncable.Clear()
	key := createKey(t, c.Client(), "before")

	broken := c.Leader()
	unsyncable.Store(broken.Config.Audit.File, true)
	once := broken.ClientWith(client.Config{AccessKeyID: c.AccessKeyID, SecretAccessKey: c.SecretAccessKey,
		Attempts: 1})
	put := func(cl *client.Client, name string) error {
		return errOnly(cl.PutSecret(background(t), &kms.PutSecretRequest{Name: name, Value: []byte("{}")}))
	}
	check(t, roundTrip(background(t), key, once, once))
	for _, name := range []string{"kv/first", "kv/second"} {
		if err := put(once, name); err == nil {
			t.Errorf("%s was acknowledged without a record on disk", name)
		}
	}
	if _, err := c.Client().GetSecret(background(t), &kms.GetSecretRequest{Name: "kv/second"}); err == nil {
		t.Error("a change was made after a sync had failed")
	}
	c.Eventually(30*time.Second, "another node to lead", func(context.Context) error {
		if put(once, "kv/second") == nil || c.Leader() == broken {
			return notYet("%s accepts changes, or leads", broken.Name)
		}
		return nil
	})
	check(t, put(c.Client(), "kv/elsewhere"))
	check(t, roundTrip(background(t), key, once, once))

	(&rekeying{t: t, c: c}).mustRun("lockstep operator seal --addr "+broken.APIAddr, nil)
	broken.Unseal()
	broken.WaitServing()
	unsyncable.Clear()
	check(t, put(broken.Client(), "kv/repaired"))
}

func TestSealAndRehearsalsDoNotWaitForAHungSync(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Config: func(_ int, c *config.Node) {
		c.Audit.Timeout = time.Minute // A busy machine must not end the wait.
	}})
	r := &rekeying{t: t, c: c}
	node, backup := c.Leader(), filepath.Join(t.TempDir(), "state.backup")
	r.mustRun("lockstep operator snapshot save "+backup, nil)

	once := node.ClientWith(client.Config{AccessKeyID: c.AccessKeyID, SecretAccessKey: c.SecretAccessKey, Attempts: 1})
	put := func(name string) error {
		return errOnly(once.PutSecret(background(t), &kms.PutSecretRequest{Name: name, Value: []byte("{}")}))
	}
	check(t, put("kv/first")) // It creates the key for secrets.

	repaired := make(chan struct{})
	defer close(repaired)
	stuckSyncs.Store(node.Config.Audit.File, repaired)
	r.mustRun("lockstep operator snapshot merge --dry-run --addr "+node.APIAddr+" "+backup, c.Shares)

	result := make(chan error, 1)
	go func() { result <- put("kv/held") }()
	c.Eventually(30*time.Second, "the change to be applied", func(ctx context.Context) error {
		return errOnly(once.GetSecret(ctx, &kms.GetSecretRequest{Name: "kv/held"}))
	})
	check(t, errOnly(once.Seal(background(t), &kms.SealRequest{})))

	// A seal that waited would leave the change to end with audit_blocked, at the audit timeout.
	if err := <-result; kms.CodeOf(err) != kms.CodeOutcomeUnknown {
		t.Errorf("got %v for the change, want outcome_unknown", err)
	}
}
