package backup

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
)

// looks lets the nodes check their store as often as they would in two minutes of light traffic.
func (c *site) looks(nodes ...*node) {
	for range 24 {
		c.write(1)
		c.after(checkInterval, nodes...)
	}
}

func TestEveryFlippedBitInTheMarksIsFoundOrHarmless(t *testing.T) {
	want := marks{Pauses: []span{{Epoch: 1, From: 1 << 40, To: 1<<40 + 9}}, Merged: []span{spanOf(1, 7, 1<<40)}}
	file := filepath.Join(t.TempDir(), MarksFileName)
	for bit := range 8 * len(want.encodeFile()) {
		body := want.encodeFile()
		body[bit/8] ^= 1 << (bit % 8)
		if err := os.WriteFile(file, body, 0o600); err != nil {
			t.Fatal(err)
		}
		if got, _, err := readMarksFile(file); err == nil && string(got.encode()) != string(want.encode()) {
			t.Errorf("bit %d: got %+v", bit, got)
		}
	}
}

func TestClusterLeavesTheLoopOfADamagedPause(t *testing.T) {
	onSite(t, func(c *site) {
		n := c.node("a", true, "")
		c.after(0, n)
		c.count(1)

		// This is what release 8 has replicated by the time that it is upgraded.
		damaged := n.marks.Pauses[len(n.marks.Pauses)-1]
		damaged.To += 1 << 27
		m := n.newest.manifest
		c.put(fsm.KindRestore, marksID,
			n.marks.with(marks{Pauses: []span{damaged}, Ahead: []span{spanOf(m.Epoch, m.Index, m.LogTime)}}).encode())

		n = c.node("a", true, n.Keeper.MarksFile)
		c.looks(n)
		c.count(2) // The marked one does not count as that of its period.
		c.ahead(n, "")
		c.days(2, n) // This passes the end of the damaged pause.
		c.ahead(n, "")

		lost, _ := c.lose(1) // A real revert is still found.
		c.write(9)
		n = c.node("a", true, "")
		c.after(time.Minute, n)
		c.ahead(n, lost)
	})
}

func TestWrongMarksCauseOneBackup(t *testing.T) {
	onSite(t, func(c *site) {
		n := c.node("a", true, "")
		everything := span{Epoch: c.state.View().Epoch(), To: 1 << 60}
		c.must(n.Keeper.replicate(c.Context(), marks{Ahead: []span{everything}}))
		c.looks(n)
		c.count(1)
	})
}
