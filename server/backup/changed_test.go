package backup_test

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// changed returns w.saved with a changed seal configuration. All its checksums are right, but not its MAC.
func (w *world) changed(change func(*seal.Config)) *archive.File {
	state, _, err := archive.Load(w.saved.Snapshot(), w.saved.Proof)
	w.must(err)
	v := state.View()
	c, err := archive.SealConfig(v)
	w.must(err)
	change(&c)
	write := fsm.Write{Kind: fsm.KindSealConfig, ID: seal.RecordID,
		Revision: v.NextRevision(fsm.KindSealConfig, seal.RecordID)}
	write.Body, err = c.Encode()
	w.must(err)
	command, err := fsm.EncodeBatch(v.LogTime(),
		[]fsm.Txn{{ID: servicetest.NewTxnID(), Event: "change", Based: v.LogTime(), Writes: []fsm.Write{write}}})
	w.must(err)
	state.Apply(&raft.Log{Index: v.Index() + 1, Type: raft.LogCommand, Data: command})
	var b bytes.Buffer
	_, err = archive.Write(&b, state.View(), time.Now(), "", "",
		func(seal.Config, []byte) (mac [32]byte, _ error) { return mac, nil })
	w.must(err)
	f, err := archive.Open(bytes.NewReader(b.Bytes()), int64(b.Len()))
	w.must(err)
	return f
}

func TestChangedBackupIsRefusedWithItsCause(t *testing.T) {
	w := newWorld(t)
	otherManifest, noManifest := *w.saved, *w.saved
	otherManifest.Proof, noManifest.Proof = w.changed(func(*seal.Config) {}).Proof, w.saved.Proof[1:]
	const signature = "not created by the cluster"
	for cause, f := range map[string]*archive.File{
		signature:                          w.changed(func(*seal.Config) {}),
		"the root key cannot be decrypted": w.changed(func(c *seal.Config) { c.WrappedRoot[20] ^= 1 }),
		"its MAC is wrong":                 w.changed(func(c *seal.Config) { c.WrappedKeyring[20] ^= 1 }),
		"does not match its manifest":      &otherManifest,
		"manifest cannot be read":          &noManifest,
	} {
		_, _, restore := w.keeper.RestoreSnapshot(t.Context(), w.stageForRestore(f), nil)
		_, merge := w.tryMerge(f, ceremony.MergeSnapshotRequest{})
		errs := []error{restore, merge}
		if cause != signature {
			_, unsigned := w.tryMerge(f, ceremony.MergeSnapshotRequest{Unsigned: true})
			errs = append(errs, unsigned)
		}
		for i, err := range errs {
			if kms.CodeOf(err) != kms.CodeValidation || !strings.Contains(err.Error(), cause) ||
				strings.Contains(err.Error(), "of this cluster") {
				t.Errorf("%s, route %d: %v", cause, i, err)
			}
		}
	}
}
