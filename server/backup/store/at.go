package store

import (
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/lockstep-kms/lockstep/internal/awsenv"
)

// urlScheme matches the start of a URL. A scheme must have at least two letters, because C:// is a path on Windows.
var urlScheme = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9+.-]+://`)

// IsBucket reports whether a location is an s3:// URL and not a path. Any other URL is an error. If such a URL were
// treated as a path, backups would go to the local disk while the operator believes that they are stored remotely.
func IsBucket(at string) (bool, error) {
	switch scheme := urlScheme.FindString(at); {
	case scheme == Scheme:
		return true, nil
	case strings.HasPrefix(strings.ToLower(at), "s3:"):
		return false, errors.New("a bucket must have the form s3://BUCKET/PREFIX")
	case scheme == "gs://":
		return false, errors.New("gs:// is not supported: specify s3://BUCKET/PREFIX, and set AWS_ENDPOINT_URL_S3 to " +
			"https://storage.googleapis.com")
	case scheme != "":
		return false, fmt.Errorf("%s is not supported: specify a path, or s3://BUCKET/PREFIX", scheme)
	}
	return false, nil
}

// At returns the Store for a location, which is a path or an s3:// URL. It does not access the store.
func At(at string, env awsenv.Env) (Store, error) {
	bucket, err := IsBucket(at)
	if err != nil {
		return nil, err
	}
	if !bucket {
		return Directory{Path: at}, nil
	}
	b, err := NewBucket(at, env)
	if err != nil {
		return nil, err
	}
	return b, nil
}

// Join returns the path or URL of a file in the given directory or bucket.
func Join(at, name string) string {
	if strings.HasPrefix(at, Scheme) {
		return strings.TrimSuffix(at, "/") + "/" + name
	}
	return filepath.Join(at, name)
}

// Split is the reverse of Join. The name is empty when the URL is a whole bucket or ends with a slash.
func Split(file string) (at, name string) {
	key, bucket := strings.CutPrefix(file, Scheme)
	if !bucket {
		return filepath.Dir(file), filepath.Base(file)
	}
	slash := strings.LastIndexByte(key, '/')
	if slash < 0 {
		return file, ""
	}
	return Scheme + key[:slash], key[slash+1:]
}
