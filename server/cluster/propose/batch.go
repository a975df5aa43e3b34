package propose

import (
	"time"
)

const (
	maxBatchDelay  = 40 * time.Millisecond // maximum time for a batch to grow
	idleBatchDelay = 3 * time.Millisecond  // maximum wait for the next transaction while no other batch is in flight
)

// batchDelay returns how much longer the next batch should grow before it is sent. Each node makes one disk write per
// batch, regardless of its size. Under load, a batch therefore waits until it holds the transactions of half of the
// concurrent callers. One half of the callers then gets its responses while the other half's batch is replicated. With
// only a few callers there is no delay.
func (pr *Proposer) batchDelay() time.Duration {
	waiting, _ := pr.queue.depth()
	underway := int(pr.underway.Load())
	if pr.peakCallers = max(pr.peakCallers, waiting+underway); waiting == 0 || pr.peakCallers <= fewCallers ||
		2*waiting >= pr.peakCallers {
		return 0
	}
	now, g := time.Now(), &pr.nextBatch
	if g.size == 0 {
		g.startedAt = now
	}
	if waiting > g.size {
		g.size, g.lastGrewAt = waiting, now
	}
	left := maxBatchDelay - now.Sub(g.startedAt)
	if underway == 0 {
		return min(left, idleBatchDelay-now.Sub(g.lastGrewAt))
	}
	return left
}

// growingBatch tracks the size and timing of the batch that has not been sent yet.
type growingBatch struct {
	size                  int
	startedAt, lastGrewAt time.Time
}

// letsBatchGrow reports whether the next batch is to wait, and then has the dispatcher come back in time.
func (pr *Proposer) letsBatchGrow() bool {
	left := pr.batchDelay()
	if left > 0 {
		pr.retryDelay = min(pr.retryDelay, left)
	}
	return left > 0
}

func (pr *Proposer) noteSent(batch []*pendingTxn) {
	pr.underway.Add(int64(len(batch)))
	pr.nextBatch = growingBatch{}
	pr.peakCallers = pr.peakCallers * 7 / 8
}
