//go:build long

package store

import (
	"errors"
	"net"
	"os"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/lockstep-kms/lockstep/internal/awsenv"
)

// startVersitygw runs the S3 server that LOCKSTEP_TEST_VERSITYGW names, and returns how to reach it.
func startVersitygw(t *testing.T) awsenv.Env {
	program := os.Getenv("LOCKSTEP_TEST_VERSITYGW")
	if program == "" {
		t.Skip("set LOCKSTEP_TEST_VERSITYGW to the path of versitygw")
	}
	free, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	addr := free.Addr().String()
	free.Close()
	cmd := exec.Command(program, "--quiet", "--port", addr, "posix", "--versioning-dir", t.TempDir(), t.TempDir())
	cmd.Env, cmd.Stderr = []string{"ROOT_ACCESS_KEY=tester", "ROOT_SECRET_KEY=secret"}, t.Output()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	for deadline, tick := time.Now().Add(time.Minute), time.Tick(50*time.Millisecond); ; <-tick {
		c, err := net.Dial("tcp", addr)
		if err == nil {
			c.Close()
			break
		}
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
	env := map[string]string{"AWS_ENDPOINT_URL_S3": "http://" + addr, "AWS_ACCESS_KEY_ID": "tester",
		"AWS_SECRET_ACCESS_KEY": "secret"}
	return func(name string) string { return env[name] }
}

// TestVersitygw uses a server that checks signatures and checksums, and has versioning and Object Lock.
func TestVersitygw(t *testing.T) {
	env := startVersitygw(t)
	for _, kind := range []string{"plain", "versioned", "locked"} {
		for name, checksums := range map[string]string{kind + "-md5": "", kind + "-crc": "when_supported"} {
			t.Run(name, func(t *testing.T) {
				b, err := NewBucket("s3://"+name+"/prod", with(env, "AWS_REQUEST_CHECKSUM_CALCULATION", checksums))
				if err != nil {
					t.Fatal(err)
				}
				if err := createBucket(t, b, kind); err != nil {
					t.Fatal(err)
				}
				testContract(t, b) // This leaves a and c, and has removed b and d.
				hidden := func(want ...string) {
					t.Helper()
					if got, err := b.Hidden(t.Context()); err != nil || !slices.Equal(got, want) {
						t.Errorf("hidden are %q, want %q: %v", got, want, err)
					}
				}
				if kind == "plain" {
					hidden()
				} else {
					hidden("b", "d")
				}
				for _, file := range []string{"b", "c", "d"} {
					if err := b.Purge(t.Context(), file); !errors.Is(err,
						map[string]error{"locked": ErrVersionRemains}[kind]) {
						t.Errorf("purging %s: %v", file, err)
					}
				}
				if kind == "locked" {
					hidden("b", "c", "d")
				} else {
					hidden()
				}
				if files, err := b.List(t.Context()); err != nil || len(files) != 1 || files[0].Name != "a" {
					t.Errorf("there is %v, %v", files, err)
				}
			})
		}
	}
}

func createBucket(t *testing.T, b *Bucket, kind string) error {
	ctx := t.Context()
	_, err := b.client.CreateBucket(ctx,
		&s3.CreateBucketInput{Bucket: &b.bucket, ObjectLockEnabledForBucket: aws.Bool(kind == "locked")})
	switch {
	case err != nil:
	case kind == "versioned":
		_, err = b.client.PutBucketVersioning(ctx, &s3.PutBucketVersioningInput{Bucket: &b.bucket,
			VersioningConfiguration: &types.VersioningConfiguration{Status: types.BucketVersioningStatusEnabled}})
	case kind == "locked":
		day := &types.DefaultRetention{Mode: types.ObjectLockRetentionModeCompliance, Days: aws.Int32(1)}
		_, err = b.client.PutObjectLockConfiguration(ctx, &s3.PutObjectLockConfigurationInput{Bucket: &b.bucket,
			ObjectLockConfiguration: &types.ObjectLockConfiguration{ObjectLockEnabled: types.ObjectLockEnabledEnabled,
				Rule: &types.ObjectLockRule{DefaultRetention: day}}})
	}
	return err
}
