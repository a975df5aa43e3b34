package backupcmd

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
)

const (
	concurrentParts = 4
	throttledPause  = 250 * time.Millisecond
	throttledLimit  = time.Minute // how long one part is retried
)

// uploadBackup uploads the state in a backup to the cluster, a few parts at a time. It returns the number of parts, and
// the random name by which later requests refer to the upload.
func (a commands) uploadBackup(ctx context.Context, c *client.Client, f *archive.File, initToken kms.SensitiveString,
	drill bool) (name string, parts int, err error) {
	var stage [16]byte
	if _, err := rand.Read(stage[:]); err != nil {
		return "", 0, err
	}
	name = hex.EncodeToString(stage[:])

	u := &upload{client: c, manifest: &f.Manifest, drill: drill}
	sending, ctx := errgroup.WithContext(ctx)
	sending.SetLimit(concurrentParts)
	state := f.Snapshot()
	for sent, told := 0, time.Now(); ctx.Err() == nil; parts++ {
		data := make([]byte, ceremony.StagedBytes)
		n, err := io.ReadFull(state, data)
		if err == io.EOF {
			break
		}
		if err != nil && err != io.ErrUnexpectedEOF {
			return "", 0, errors.Join(err, sending.Wait())
		}

		// The first part goes alone. It shows whether the backup fits, and frees the memory of an abandoned upload.
		part := ceremony.StageSnapshotRequest{Stage: name, Part: parts, Data: data[:n], InitToken: initToken}
		if parts > 0 {
			sending.Go(func() error { return u.send(ctx, part) })
		} else if err := u.send(ctx, part); err != nil {
			return "", 0, errors.Join(err, sending.Wait())
		}

		sent += n
		if a.CanAsk() && time.Since(told) > 2*time.Second {
			fmt.Fprintf(a.Progress(), "%d%% uploaded\n", 100*uint64(sent)/f.Manifest.Size)
			told = time.Now()
		}
	}
	return name, parts, sending.Wait()
}

// upload sends the parts of one backup.
type upload struct {
	client   *client.Client
	manifest *archive.Manifest
	drill    bool
}

// send sends one part, and repeats it while the node is busy.
func (u *upload) send(ctx context.Context, part ceremony.StageSnapshotRequest) error {
	if u.manifest.Size > ceremony.StagedBytes { // A single part has nothing to announce.
		part.Size = int64(u.manifest.Size)
		part.Records = int64(u.manifest.Records)
		part.Drill = u.drill
	}

	for began := time.Now(); ; {
		err := u.client.StageSnapshot(ctx, &part)
		throttled := errors.Is(err, &kms.Error{Code: kms.CodeThrottled}) // also inside outcome_unknown
		if !throttled || time.Since(began) > throttledLimit {
			return err
		}

		select {
		case <-time.After(max(throttledPause, kms.AsError(err).RetryAfter)):
		case <-ctx.Done():
			return err
		}
	}
}
