package iam

import (
	"maps"
	"path"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// maxChangedParts bounds kms.Identity.Changed.
const maxChangedParts = 64

// noteChangedParts records in next which of its parts differ from old. A merge can then repeat the other site's
// revocation of one policy although the cluster has changed another. Nothing is recorded before the first new epoch of
// level 4, since there is no other history until then.
func noteChangedParts(r *gate.Request, old, next *kms.Identity) {
	if r.View.Numbering().Epoch == 0 {
		return
	}
	changed := map[string]int64{}
	maps.Copy(changed, old.Changed)
	before := partsOf(old)
	for part, value := range partsOf(next) {
		if was, had := before[part]; !had || was != value {
			changed[part] = r.LogNow()
		}
		delete(before, part)
	}
	for part := range before {
		changed[part] = r.LogNow()
	}
	if len(changed) > maxChangedParts {
		changed = map[string]int64{"": r.LogNow()}
	}
	next.Changed = changed
}

func partsOf(i *kms.Identity) map[string]string {
	parts := map[string]string{"boundary": i.Boundary, "trust": i.Trust}
	for name, document := range i.Inline {
		parts["inline "+name] = document
	}
	for _, arn := range i.Attached {
		parts["policy "+path.Base(arn)] = ""
	}
	for _, name := range i.Groups {
		parts["group "+name] = ""
	}
	return parts
}
