package iam

import (
	"context"
	"slices"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// WriteUsage writes the last-use times of credentials from this node's memory to the replicated state.
func WriteUsage(ctx context.Context, s *gate.Gate) error {
	r, err := s.Background(ctx)
	if err != nil {
		return err
	}
	defer r.Release()
	// If a key is used during this loop, the next call writes that use.
	for ids := range slices.Chunk(r.View.UsedAccessKeys(), accessKeyBatch) {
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
	return writeCertificateUses(ctx, r)
}

// accessKeyBatch is the number of access key usage records that one transaction writes.
const accessKeyBatch = 64

// planAccessKeyUse returns the change that stores the last use of each of the given access keys. It skips deleted keys
// and keys whose stored use is at least as recent. Uses are timed by this node's clock, which may be fast, so their
// times are capped at the cluster's current time.
func planAccessKeyUse(r *gate.Request, ids []string) (*gate.Change, error) {
	c := &gate.Change{Event: "access_key.usage_noted"}
	for _, id := range ids {
		k, err := r.View.AccessKey(id)
		if err != nil {
			continue // The key is deleted or unreadable.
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
		if err := c.Put(r, ref, last.Usage(k)); err != nil {
			return nil, err
		}
	}
	if len(c.Writes) == 0 {
		return nil, nil
	}
	return c, nil
}
