//go:build long

package integration

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
)

// TestOneKeyChangedByMany has eight clients on three nodes keep changing the tags and the description of one key. No
// client may see a conflict. The leader's clients continue until the others are done, because they learn of competing
// writes first.
func TestOneKeyChangedByMany(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{})
	key := createKey(t, c.Nodes[0].Client(), "changed")
	nodes := append(c.Followers(), c.Leader())
	const clients, changes = 8, 50
	var all, away sync.WaitGroup
	var made atomic.Int64
	var done atomic.Bool
	for i := range clients {
		n := nodes[i%len(nodes)]
		cl := n.Client()
		change := func(k int) {
			var err error
			if k%2 == 0 {
				err = cl.TagResource(background(t), &kms.TagResourceRequest{KeyID: key, Tags: map[string]string{fmt.Sprint("client-", i): fmt.Sprint(k)}})
			} else {
				_, err = cl.UpdateKeyDescription(background(t), &kms.UpdateKeyDescriptionRequest{KeyID: key, Description: fmt.Sprint(i, k)})
			}
			if made.Add(1); err != nil {
				t.Errorf("client %d of %s, change %d: %v", i, n.Name, k, err)
			}
		}
		if n == nodes[2] {
			all.Go(func() {
				for k := 0; !done.Load(); k++ {
					change(k)
				}
			})
			continue
		}
		away.Go(func() {
			for k := range changes {
				change(k)
			}
		})
	}
	away.Wait()
	done.Store(true)
	all.Wait()
	tags, err := c.Nodes[1].Client().ListResourceTags(background(t), &kms.KeyListRequest{KeyID: key})
	if err != nil || len(tags.Tags) != clients {
		t.Errorf("%d tags of %d clients: %v", len(tags.Tags), clients, err)
	}
	t.Logf("%d changes", made.Load())
}
