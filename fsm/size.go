package fsm

// These are about the bytes that a snapshot has for each record besides its id and data, and for each remembered
// transaction.
const (
	recordFraming = 24
	memoSize      = 144
)

// Size is the amount of data in a state or a snapshot.
type Size struct {
	Bytes, Records int64
	// Decrypted is the part of Bytes that an unsealed node holds a second time: policies, descriptions, tags and
	// grants. It leaves out the first usualBody bytes of each record, which estimates count per record.
	Decrypted int64
}

const usualBody = 300

// DecryptedBytes returns what a body of the given size adds to Size.Decrypted.
func DecryptedBytes(kind Kind, body int) int64 {
	switch kind {
	case KindPolicy, KindManagedPolicy, KindIdentity, KindKey, KindGrant: // Secrets and KMIP values are not kept.
		return int64(max(0, body-usualBody))
	}
	return 0
}

func (e *entry) decryptedBytes(kind Kind) int64 {
	return DecryptedBytes(kind, len(e.data)-len(e.header()))
}

func (s *Size) add(kind Kind, id ID, e *entry) {
	s.Bytes += int64(len(id) + len(e.data))
	s.Records++
	s.Decrypted += e.decryptedBytes(kind)
}

// Size estimates the size of a backup of the view, in constant time.
func (v *View) Size() Size {
	var records int64
	for _, table := range v.t.records {
		records += int64(table.Len())
	}
	return Size{Bytes: v.t.recordBytes + records*recordFraming + int64(v.t.memos.Len())*memoSize, Records: records,
		Decrypted: v.t.decryptedBytes}
}

// SizeBeyond returns the size of the view's live records that the other view neither has nor has deleted.
func (v *View) SizeBeyond(other *View) (size Size) {
	for kind, table := range v.t.records {
		table.All(func(id ID, e *entry) bool {
			if _, known := other.t.records[kind].Get(id); !e.deleted() && !known {
				size.add(Kind(kind), id, e)
			}
			return true
		})
	}
	return size
}
