package integration

import (
	"context"
	"os"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/platform"
	"github.com/lockstep-kms/lockstep/kms"
)

// unsyncable has the paths of the files that nodes inside the test process cannot sync.
var unsyncable sync.Map

func init() {
	platform.Sync = func(f *os.File) error {
		if _, fails := unsyncable.Load(f.Name()); fails {
			return syscall.EIO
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
