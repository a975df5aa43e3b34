package fsm

// These are about the bytes that a snapshot has for each record besides its id and data, and for each remembered
// transaction.
const (
	recordFraming = 24
	memoSize      = 144
)

// Size is the amount of data in a state or a snapshot.
type Size struct{ Bytes, Records int64 }

// Size estimates the size of a backup of the view, in constant time.
func (v *View) Size() Size {
	var records int64
	for _, table := range v.t.records {
		records += int64(table.Len())
	}
	return Size{Bytes: v.t.recordBytes + records*recordFraming + int64(v.t.memos.Len())*memoSize, Records: records}
}

// SizeBeyond returns the size of the view's live records that the other view neither has nor has deleted.
func (v *View) SizeBeyond(other *View) (size Size) {
	for kind, table := range v.t.records {
		table.All(func(id ID, e *entry) bool {
			if _, known := other.t.records[kind].Get(id); !e.deleted() && !known {
				size.Bytes += int64(len(id) + len(e.data))
				size.Records++
			}
			return true
		})
	}
	return size
}
