package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

var (
	// ErrVersionRemains means that a file is no longer listed, but the bucket still has a version of it.
	ErrVersionRemains = errors.New("the bucket keeps a version of the file")
	// ErrVersionsUnseen means that a bucket has versions that the credentials may not list.
	ErrVersionsUnseen = errors.New("the bucket uses versioning, but its object versions cannot " +
		"be listed (s3:ListBucketVersions)")
)

// version is one version of an object, or a delete marker.
type version struct {
	name, id               string
	isDeleteMarker, latest bool
}

// versions lists the versions of the files whose names have the given prefix.
func (b *Bucket) versions(ctx context.Context, start string) (all []version, err error) {
	in := &s3.ListObjectVersionsInput{Bucket: &b.bucket, Prefix: b.key(start), Delimiter: aws.String("/")}
	add := func(key, id *string, latest *bool, marker bool) {
		name := strings.TrimPrefix(aws.ToString(key), b.prefix)
		all = append(all, version{name, aws.ToString(id), marker, aws.ToBool(latest)})
	}
	for {
		some, err := call(ctx, b, start, b.client.ListObjectVersions, in)
		if err != nil {
			return nil, err
		}
		for _, v := range some.Versions {
			add(v.Key, v.VersionId, v.IsLatest, false)
		}
		for _, m := range some.DeleteMarkers {
			add(m.Key, m.VersionId, m.IsLatest, true)
		}
		switch {
		case !aws.ToBool(some.IsTruncated):
			return all, nil
		case aws.ToString(some.NextKeyMarker) != "":
			in.KeyMarker, in.VersionIdMarker = some.NextKeyMarker, some.NextVersionIdMarker
		case len(all) == 0: // A service without versions may answer with a plain listing.
			return nil, nil
		default:
			return nil, b.wrapError(start, errors.New("the listing of versions is truncated, and names no next page"))
		}
	}
}

// Hidden implements Store. A file is hidden if none of its versions is current. Not every service has delete markers.
func (b *Bucket) Hidden(ctx context.Context) (names []string, err error) {
	all, err := b.versions(ctx, "")
	isRefused := errors.Is(err, fs.ErrPermission) || isUnsupported(err)
	if isRefused && !b.generations.seen.Load() { // An object with a generation has no version id to check.
		return nil, b.checkUnversioned(ctx)
	}
	current := map[string]bool{}
	for _, v := range all {
		if v.latest && !v.isDeleteMarker {
			current[v.name] = true
		}
	}
	for _, v := range all {
		if !v.isDeleteMarker && !current[v.name] {
			names = append(names, v.name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), err
}

// checkUnversioned is called if the bucket's versions cannot be listed. That is harmless if the bucket never had
// versioning, in which case its objects have no version ids. checkUnversioned returns ErrVersionsUnseen if the first or
// the last object has a version id.
func (b *Bucket) checkUnversioned(ctx context.Context) error {
	files, err := b.List(ctx)
	if len(files) == 0 {
		return err
	}
	for _, f := range []File{files[0], files[len(files)-1]} {
		head, err := b.head(ctx, f.Name)
		if err == nil && aws.ToString(head.VersionId) != "" && *head.VersionId != "null" {
			return ErrVersionsUnseen
		}
	}
	return nil
}

// Purge implements Store. In a versioned bucket a plain delete only adds a marker, so each version is deleted by its
// id. The markers are deleted last, because without them a remaining version would become current again.
func (b *Bucket) Purge(ctx context.Context, name string) error {
	own := func() ([]version, error) {
		all, err := b.versions(ctx, name)
		return slices.DeleteFunc(all, func(v version) bool { return v.name != name }), err
	}
	// Ignore the error here. It matters only if the bucket has versions, and the response to the delete below shows
	// whether it does.
	all, _ := own()
	if !slices.ContainsFunc(all, func(v version) bool { return v.isDeleteMarker && v.latest }) {
		in := &s3.DeleteObjectInput{Bucket: &b.bucket, Key: b.key(name)}
		deleted, err := call(ctx, b, name, b.client.DeleteObject, in)
		isHidden := errors.Is(err, fs.ErrNotExist) && len(all) > 0 // Google's answer if no version is current
		if err != nil && !isHidden {
			return err
		}
		if all, err = own(); err != nil && (b.generations.seen.Load() || isHidden || aws.ToBool(deleted.DeleteMarker)) {
			return fmt.Errorf("%w: %s", ErrVersionRemains, err.Error())
		}
	}
	for _, markers := range []bool{false, true} {
		for _, v := range all {
			if v.isDeleteMarker != markers {
				continue
			}
			in := &s3.DeleteObjectInput{Bucket: &b.bucket, Key: b.key(name), VersionId: &v.id}
			_, err := call(ctx, b, name, b.client.DeleteObject, in)
			switch {
			case err == nil, markers, errors.Is(err, fs.ErrNotExist):
			case strings.Contains(err.Error(), "s3:DeleteObjectVersion"):
				return fmt.Errorf("%w: %w", ErrVersionRemains, err)
			default: // Object Lock has the same error code as a missing permission.
				return fmt.Errorf("%w: %s", ErrVersionRemains, err.Error())
			}
		}
	}
	return nil
}
