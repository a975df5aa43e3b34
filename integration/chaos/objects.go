package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/api/kmip/ttlv"
	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/internal/listing"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/transport"
)

// keepRegistering registers KMIP objects, destroys and restores some, and looks for each at once.
func (u *users) keepRegistering(ctx context.Context, rng *rand.Rand) {
	var made []check.ObjectCall
	for u.servesKMIP() && transport.Pause(ctx, time.Duration(20+rng.IntN(1500))*time.Millisecond) {
		if u.createKMIPClient(ctx, u.pickHealthyNode(rng)) != nil {
			continue
		}
		if len(made) > 0 && rng.IntN(4) == 0 {
			u.destroyObject(ctx, rng, pick(rng, made...))
			continue
		}
		// Names follow the count of objects, so that some are used again, and in both histories of a restore.
		for _, c := range u.registerTwice(ctx, rng, fmt.Sprint("volume-", len(made)+rng.IntN(8))) {
			if c.Outcome == check.Done {
				made = append(made, c)
			}
		}
	}
}

// registerOwned is writeOwnedSecret for objects. It tries its last name again, which a restore may have freed, so that
// merges meet namesakes.
func (u *users) registerOwned() {
	ctx, rng := context.Background(), newRand(u.schedule.Seed, 2_000_000+u.ownedNames)
	n := u.pickHealthyNode(rng)
	if !u.servesKMIP() {
		return
	}
	u.kmip.idle.Delete(n) // The node may have been restarted.
	u.ownedNames++
	for _, number := range []uint64{u.ownedNames, u.ownedNames - 1} {
		c := check.ObjectCall{Op: check.Op{Object: fmt.Sprint("owned-", number), Value: fmt.Sprint(rng.Uint64())}}
		if u.createKMIPClient(ctx, n) != nil || !isFinal(u.callAbout(ctx, n, check.Register, &c)) {
			return
		}
	}
}

// registerTwice races two values for one name, each at any node.
func (u *users) registerTwice(ctx context.Context, rng *rand.Rand, name string) (calls [2]check.ObjectCall) {
	var rivals sync.WaitGroup
	for i := range calls {
		rng, c := forkRand(rng), &calls[i]
		c.Op = check.Op{Object: name, Value: fmt.Sprint(rng.Uint64())}
		rivals.Go(func() {
			if u.callAbout(ctx, u.pickHealthyNode(rng), check.Register, c) == nil {
				u.lookFor(ctx, rng, *c)
			}
		})
	}
	rivals.Wait()
	return calls
}

// lookFor asks every member, because few of them lag at any moment.
func (u *users) lookFor(ctx context.Context, rng *rand.Rand, c check.ObjectCall) {
	for _, n := range u.members() {
		verb := pick(rng, check.Locate, check.Get)
		u.Go(func() { _ = u.callAbout(ctx, n, verb, new(c)) })
	}
}

// destroyObject destroys an object, and mostly has an operator bring it back. The history has the results.
func (u *users) destroyObject(ctx context.Context, rng *rand.Rand, c check.ObjectCall) {
	_ = u.callAbout(ctx, u.pickHealthyNode(rng), check.Hide, &c)
	if rng.IntN(3) > 0 {
		_ = u.callAbout(ctx, u.pickHealthyNode(rng), check.Unhide, &c)
	}
	if c.Object != "" { // A merge may have taken the name.
		u.lookFor(ctx, rng, c)
	}
}

// callAbout makes a call about an object, completes c and records it.
func (u *users) callAbout(ctx context.Context, n *node, verb check.Verb, c *check.ObjectCall) error {
	c.Verb = verb
	c.Node = n.name
	c.Begin = u.now()
	err := u.sendObjectCall(ctx, n, c)
	if c.Outcome = outcome(err); codeOf(err) == kms.CodeUnauthenticated {
		c.Outcome = check.Failed
	}
	c.End = u.now()
	u.tracef("%v, %v", c, err)
	u.count(fmt.Sprintf("object %s-%s", verb, c.Outcome))
	u.withLock(func(h *check.History) { h.ObjectCalls = append(h.ObjectCalls, *c) })
	time.Sleep(time.Microsecond) // See run.record.
	return err
}

func (u *users) sendObjectCall(ctx context.Context, n *node, c *check.ObjectCall) (err error) {
	name := ttlv.Attribute.Of(ttlv.AttributeName.Text("Name"),
		ttlv.AttributeValue.Of(ttlv.NameValue.Text(c.Object), ttlv.NameType.Enum(1)))
	var a ttlv.Item
	switch c.Verb {
	case check.Register:
		block := ttlv.KeyBlock.Of(ttlv.KeyFormatType.Enum(1), ttlv.KeyValue.Of(ttlv.KeyMaterial.Bytes([]byte(c.Value))))
		a, err = u.callKMIP(ctx, n, kmipRegister, ttlv.ObjectType.Enum(uint32(kms.SecretDataObject)),
			ttlv.TemplateAttribute.Of(name), ttlv.SecretData.Of(ttlv.SecretDataType.Enum(1), block))
		c.ID = string(a.Find(ttlv.UniqueIdentifier).Bytes)
	case check.Locate:
		a, err = u.callKMIP(ctx, n, kmipLocate, name)
		if c.ID = string(a.Find(ttlv.UniqueIdentifier).Bytes); c.ID == "" && err == nil {
			err = kms.Errorf(kms.CodeNotFound, "The list is empty.")
		}
	case check.Get:
		a, err = u.callKMIP(ctx, n, kmipGet, ttlv.UniqueIdentifier.Text(c.ID))
		c.Value = string(a.Find(ttlv.SecretData, ttlv.KeyBlock, ttlv.KeyValue, ttlv.KeyMaterial).Bytes)
	case check.Hide:
		_, err = u.callKMIP(ctx, n, kmipDestroy, ttlv.UniqueIdentifier.Text(c.ID))
	default:
		_, err = u.call(n, func(o ...client.Option) error {
			entry, err := u.root.clientFor(n).RestoreObject(ctx, &kms.RestoreObjectRequest{ObjectID: c.ID}, o...)
			if err == nil {
				c.Object = entry.Name
			}
			return err
		})
	}
	return err
}

// readObjects lists the objects once the users have stopped, and fetches each acknowledged one at some member.
func (u *users) readObjects(ctx context.Context) error {
	var calls []check.ObjectCall
	if u.withLock(func(h *check.History) { calls = h.ObjectCalls }); len(calls) == 0 {
		return nil
	}
	members, names, q := u.members(), map[string]string{}, &kms.ListObjectsRequest{}
	list := func() (*kms.ListObjectsAnswer, error) { return u.root.clientFor(members[0]).ListObjects(ctx, q) }
	next := func(page *kms.ListObjectsAnswer) string { return page.NextMarker }
	for page, err := range listing.Pages(&q.Marker, next, list) {
		if err != nil {
			return err
		}
		for _, o := range page.Objects {
			if o.State != kms.ObjectDestroyed.String() {
				names[o.ID] = o.Name
			}
		}
	}
	u.withLock(func(h *check.History) { h.FinalObjects = names })
	u.kmip.idle.Clear() // Their nodes may have been restarted.
	u.kmip.known.Store(false)
	if err := u.createKMIPClient(ctx, members[0]); err != nil {
		return err
	}
	for i, c := range calls {
		if c.Verb != check.Register || c.Outcome != check.Done {
			continue
		}
		_, listed := names[c.ID]
		err := u.callAbout(ctx, members[i%len(members)], check.Get, &c)
		if err != nil && (listed || c.Outcome != check.Refused) {
			return err
		}
	}
	return nil
}

// lackingObjects returns the ids of the objects that readObjects has missed.
func (u *users) lackingObjects() (ids []string) {
	u.withLock(func(h *check.History) {
		for _, c := range h.MissingObjects() {
			ids = append(ids, c.ID)
		}
	})
	return ids
}
