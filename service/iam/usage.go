package iam

import (
	"context"
	"slices"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// WriteUsage writes what this node remembers of the use of access keys.
func WriteUsage(ctx context.Context, s *gate.Gate) error {
	r, err := s.Background(ctx)
	if err != nil {
		return err
	}
	defer r.Release()
	for ids := range slices.Chunk(r.View.UsedAccessKeys(), accessKeyBatch) { // those used meanwhile wait for the next time
		uses := map[string]int64{}
		for _, id := range ids {
			uses[id] = r.View.AccessKeyUsed(id).At
		}
		if _, err := r.Commit(ctx, func() (*gate.Change, error) { return planAccessKeyUse(r, ids) }); err != nil {
			return err
		}
		for id, at := range uses {
			r.View.AccessKeyWritten(id, at)
		}
	}
	return nil
}

// accessKeyBatch is how many records of access keys one transaction writes.
const accessKeyBatch = 64

// planAccessKeyUse writes the last use of access keys that are still there, where it is later than what is written. Uses
// were noted by this node's clock: none is later than log time.
func planAccessKeyUse(r *gate.Request, ids []string) (*gate.Change, error) {
	c := &gate.Change{Event: "access_key.usage_noted"}
	for _, id := range ids {
		k, err := r.View.AccessKey(id)
		if err != nil {
			continue // it is gone, or nobody can read it
		}
		last := r.View.AccessKeyUsed(id)
		last.At = min(last.At, r.LogNow())
		written, err := r.View.AccessKeyUsage(k)
		if kms.CodeOf(err) == kms.CodeSealed {
			return nil, err
		}
		if err == nil && written.At >= last.At {
			continue
		}
		ref := r.View.IDs().AccessKeyUsage(k.Account, id)
		c.Guard(k.Guard(), r.View.Guard(ref))
		if err := c.Put(r, ref, last.Usage(k)); err != nil {
			return nil, err
		}
	}
	if len(c.Writes) == 0 {
		return nil, nil
	}
	return c, nil
}
