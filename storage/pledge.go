package storage

import "slices"

// pledges holds the epochs of the failovers that a node has agreed to take part in, the newest first. There are several
// if operators give the command at the same time.
type pledges [4]uint64

// Pledge durably records that this directory's log may continue in the given epoch, should a failover begin it.
func (d *Dir) Pledge(epoch uint64) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	next := d.epochs
	copy(next.Pledged[1:], d.epochs.Pledged[:])
	next.Pledged[0] = epoch
	return d.saveEpochs(next)
}

// LatestPledge returns the highest epoch that is pledged, or 0.
func (d *Dir) LatestPledge() uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Max(d.epochs.Pledged[:])
}

// DropPledges withdraws all pledges.
func (d *Dir) DropPledges() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.epochs.Pledged == (pledges{}) {
		return nil
	}
	next := d.epochs
	next.Pledged = pledges{}
	return d.saveEpochs(next)
}

// EnterPledged makes a pledged epoch that of this directory's log, and withdraws all pledges. It returns false, and
// changes nothing, if the epoch was not pledged or if the node has been left behind meanwhile.
func (d *Dir) EnterPledged(epoch uint64) (bool, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if e := d.epochs; epoch <= e.Began || e.Newest != 0 || !slices.Contains(e.Pledged[:], epoch) {
		return false, nil
	}
	err := d.saveEpochs(epochs{Began: epoch})
	return err == nil, err
}
