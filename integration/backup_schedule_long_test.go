//go:build long

package integration

import (
	"testing"

	"github.com/lockstep-kms/lockstep/server/backup/store"
	"github.com/lockstep-kms/lockstep/server/backup/store/s3test"
)

func TestScheduledBackupInBucketRestores(t *testing.T) {
	t.Parallel()
	s := s3test.Start(t)
	to := store.Scheme + s3test.Bucket + "/prod"
	b, err := store.NewBucket(to, s.Getenv)
	check(t, err)
	testScheduledBackupRestores(t, 1, to, b, s.Env())
}
