package fsm

// FailoverID is the id of the KindNode record whose write begins a new epoch on running nodes. The surviving nodes of a
// cluster write it when they go on without a majority of the voters. The record is encoded as
//
//	[epoch, restore epoch]
const FailoverID ID = "*failover"

// FailoverLevel is the first format level at which writing FailoverID begins an epoch.
const FailoverLevel = 3

// PutFailover returns the write that begins the given epoch. It has the effects of BeginEpoch, but keeps RestoreEpoch.
func (v *View) PutFailover(epoch uint64) Write {
	body := appendUint(appendUint(appendArray(nil, 2), epoch), v.RestoreEpoch())
	return Write{Kind: KindNode, ID: FailoverID, Revision: v.NextRevision(KindNode, FailoverID), Body: body}
}

// decodeFailover returns zeros for a malformed body.
func decodeFailover(body []byte) (epoch, restored uint64) {
	r := reader{data: body}
	r.tuple(2)
	epoch, restored = r.uint(maxEpoch), r.uint(maxEpoch)
	if r.end() != nil {
		return 0, 0
	}
	return epoch, restored
}

func (v *View) lastFailover() (epoch, restored uint64) {
	if e, ok := v.t.records[KindNode].Get(FailoverID); ok && !e.deleted() {
		return decodeFailover([]byte(e.body()))
	}
	return 0, 0
}

// FailedOver reports whether the epoch that Began returns is that of a failover.
func (v *View) FailedOver() bool {
	epoch, _ := v.lastFailover()
	return epoch == v.Began()
}

// RestoreEpoch returns the epoch of the last restore or recovery, or FirstEpoch. Those may bring back an arbitrarily
// old state, so they end the tokens and auto-unseal keys that are bound to this number. A failover does not change it.
func (v *View) RestoreEpoch() uint64 {
	if v.t.epoch != FirstEpoch {
		if epoch, restored := v.lastFailover(); epoch == v.t.epoch {
			return restored
		}
	}
	return v.t.epoch
}

// failOver begins the epoch that the transaction names, if it writes FailoverID. It returns false, and changes nothing,
// if the record does not continue this state.
func (s *state) failOver(t *Txn) bool {
	for i := range t.Writes {
		if w := &t.Writes[i]; w.Kind == KindNode && w.ID == FailoverID && s.level >= FailoverLevel {
			epoch, restored := decodeFailover(w.Body)
			if w.Delete || epoch <= s.epoch || restored != s.snapshot().RestoreEpoch() {
				return false
			}
			s.beginEpoch(epoch)
			break
		}
	}
	return true
}
