package fsm

// epochCountID is the id of the KindNode record that counts the restores, recoveries and failovers that led to the
// state. Its body is that number.
const epochCountID ID = "*epoch count"

// EpochCountLevel is the first format level at which epochs are counted.
const EpochCountLevel = 4

// EpochCount returns how many epochs have begun at EpochCountLevel or above, and the time in ms at which the state's
// epoch began.
func (v *View) EpochCount() (count uint64, since int64) { return v.t.epochCount() }

func (t *tables) epochCount() (count uint64, since int64) {
	since = EpochTime(t.epoch) * 1000
	e, ok := t.records[KindNode].Get(epochCountID)
	if !ok || e.deleted() {
		return 0, since
	}
	r := reader{data: []byte(e.body())}
	return r.uint(maxEpoch), max(since, e.stamp)
}

// countEpoch counts the epoch that has just begun. In a restore, ofBackup is the count that the backup had.
func (s *state) countEpoch(ofBackup uint64) {
	if s.level < EpochCountLevel {
		return
	}
	own, _ := s.epochCount()
	revision := s.snapshot().NextRevision(KindNode, epochCountID)
	s.write(&Write{Kind: KindNode, ID: epochCountID, Revision: revision, Body: appendUint(nil, max(own, ofBackup)+1)})
}
