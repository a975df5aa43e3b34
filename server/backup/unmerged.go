package backup

import (
	"cmp"
	"context"
	"slices"

	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/backup/store"
)

// history is what a backup records about its past.
type history struct {
	marks
	setBack uint64            // see fsm.Pause
	oldest  *archive.Manifest // the backup itself, or its earliest known predecessor
}

// absorb reports whether the history has merged a state or passed through it. Pass the latest states first.
func (h *history) absorb(m *archive.Manifest) bool {
	if anyHas(h.Merged, m) || m.Digest == h.oldest.Digest {
		return true
	}
	skipped := slices.ContainsFunc(h.Pauses, func(p span) bool { return p.SetBack == h.setBack && p.has(m) })
	inOrder := h.setBack != 0 || m.Index <= h.oldest.Index && m.LogTime <= h.oldest.LogTime
	if m.Epoch != h.oldest.Epoch || skipped || anyHas(h.Ahead, m) || !inOrder {
		return false
	}
	h.oldest = m
	return true
}

// Unmerged returns the last backup of each lost history that the chosen backup lacks. An error may hide others.
func Unmerged(ctx context.Context, p store.Store, chosen archive.Name, files []store.File) ([]archive.Name, error) {
	own, incomplete := readHistory(ctx, p, chosen.String())
	if incomplete != nil {
		return nil, incomplete
	}
	limited, cancel := context.WithTimeout(ctx, manifestTime)
	defer cancel()
	var all []stored
	for _, f := range slices.Backward(files) {
		if n, ok := archive.ParseName(f.Name); ok && n.Cluster == chosen.Cluster {
			m, err := ReadManifest(limited, p, f.Name)
			if err == nil && (n.SameHistory(chosen) || anyHas(own.Ahead, m)) {
				all = append(all, stored{Name: n, manifest: m})
			} else if n.SameHistory(chosen) && !isDamaged(err) {
				incomplete = err
			}
		}
	}
	slices.SortStableFunc(all, func(a, b stored) int {
		return cmp.Or(cmp.Compare(b.manifest.LogTime, a.manifest.LogTime),
			cmp.Compare(b.manifest.Index, a.manifest.Index))
	})
	var lost []archive.Name
	known := []*history{&own}
	for _, b := range all {
		if slices.ContainsFunc(known, func(h *history) bool { return h.absorb(b.manifest) }) {
			continue
		}
		lost = append(lost, b.Name)
		if h, err := readHistory(ctx, p, b.String()); err == nil { // Otherwise its predecessor is named too.
			known = append(known, &h)
		}
	}
	return lost, incomplete
}
